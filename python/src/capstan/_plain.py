"""Reads with open and read, for other file systems and for what a mount declines."""

from __future__ import annotations

import os
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from ._items import MAX_OFFSET, TO_END, Range

_PIECE_BYTES = 64 << 20


def read_plain(root: str, ranges: Sequence[Range], threads: int) -> list[bytes | OSError]:
    """Return the data or the error of each range."""
    if min(threads, len(ranges)) <= 1:
        return [_read(root, each) for each in ranges]
    results: list[bytes | OSError] = [b""] * len(ranges)
    todo = list(range(len(ranges) - 1, -1, -1))

    def work() -> None:
        while True:
            try:
                index = todo.pop()
            except IndexError:
                return
            results[index] = _read(root, ranges[index])

    with ThreadPoolExecutor(threads, thread_name_prefix="capstan") as pool:
        try:
            for worker in [pool.submit(work) for _ in range(min(threads, len(ranges)))]:
                worker.result()
        finally:
            todo.clear()  # so that Ctrl-C waits only for the reads in progress
    return results


def _read(root: str, wanted: Range) -> bytes | OSError:
    path, offset, length = wanted
    path = os.path.join(root, path)
    try:
        with open(path, "rb", buffering=0) as file:
            if offset == 0 and length == TO_END:
                return file.readall()
            return _read_range(file.fileno(), offset, min(offset + length, MAX_OFFSET))
    except OSError as error:
        error.filename = path
        return error


def _read_range(fd: int, offset: int, end: int) -> bytes:
    pieces = []
    while offset < end and (piece := os.pread(fd, min(end - offset, _PIECE_BYTES), offset)):
        pieces.append(piece)
        offset += len(piece)
    return b"".join(pieces)
