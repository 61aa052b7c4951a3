"""The batch file of a Capstan mount. docs/reference/interfaces.md describes the interface."""

from __future__ import annotations

import errno
import fcntl
import os
import struct
import sys
from collections.abc import Iterator, Sequence
from typing import BinaryIO

from ._items import Range, StrPath, to_path

DECLINED = errno.EAGAIN

_FILE_NAME = ".capstan-batch".ljust(256, "_")
_SUBMIT = 0x4000CA02  # with the size in bits 16 to 29
_MAX_SUBMIT_BYTES = 16383
_MAX_QUEUED = 4096
_MAX_PATH_BYTES = 4095
_BUFFER_BYTES = 1 << 20
_RANGE = struct.Struct("=QQ")
_HEADER = struct.Struct("=II")

_REASONS = {
    errno.ENAMETOOLONG: "not a Capstan mount with the option batch",
    errno.EPERM: "the mount cannot identify this process; its log says why",
}


def check_batches(root: StrPath) -> None:
    """Raise an OSError that says why, unless this process can use batches below ``root``."""
    directory = to_path(root)
    try:
        with _open(directory) as file:
            _ioctl(file, bytearray())
    except OSError as error:
        code = error.errno or errno.EIO
        reason = _REASONS.get(code, os.strerror(code))
        raise OSError(code, f"no batch reads: {reason}", directory) from None


def read_batch(root: str, ranges: Sequence[Range]) -> list[bytes | int]:
    """Return the data or the errno of each range. DECLINED means that the mount did not read it."""
    results: list[bytes | int] = []
    restarts = 0
    while len(results) < len(ranges) and restarts < 3:
        before = len(results)
        try:
            _read_rest(root, ranges, results)
        except OSError as error:
            # Unless another process has taken the mount over, batches are not available here.
            # Plain reads then succeed, or raise the error with the name of their file.
            if error.errno != errno.ESTALE:
                break
            restarts = restarts + 1 if len(results) == before else 0
    return results + [DECLINED] * (len(ranges) - len(results))


def _open(root: str) -> BinaryIO:
    return open(os.path.join(root, _FILE_NAME), "rb", buffering=_BUFFER_BYTES)


def _read_rest(root: str, ranges: Sequence[Range], results: list[bytes | int]) -> None:
    with _open(root) as file:
        for start in range(len(results), len(ranges), _MAX_QUEUED):
            queued = ranges[start : start + _MAX_QUEUED]
            for submission in _encode(queued):
                _ioctl(file, submission)
            _receive(file, len(queued), results)


def _encode(ranges: Sequence[Range]) -> Iterator[bytearray]:
    encoding, errors = sys.getfilesystemencoding(), sys.getfilesystemencodeerrors()
    submission = bytearray()
    for path, offset, length in ranges:
        name = path.encode(encoding, errors)
        if len(name) > _MAX_PATH_BYTES:
            name = b""  # the mount declines that
        item = _RANGE.pack(offset, length) + name + b"\0"
        if len(submission) + len(item) > _MAX_SUBMIT_BYTES:
            yield submission
            submission = bytearray()
        submission += item
    yield submission


def _ioctl(file: BinaryIO, submission: bytearray) -> None:
    # Python passes only a mutable buffer whatever its size.
    fcntl.ioctl(file.fileno(), _SUBMIT | len(submission) << 16, submission)


def _receive(file: BinaryIO, count: int, results: list[bytes | int]) -> None:
    read, unpack, header_bytes = file.read, _HEADER.unpack, _HEADER.size
    for _ in range(count):
        header = read(header_bytes)
        if len(header) < header_bytes:
            raise OSError(errno.EPROTO, "the results of a batch end early")
        code, size = unpack(header)
        data = read(size)
        if len(data) < size:
            raise OSError(errno.EPROTO, "a result of a batch is cut off")
        results.append(code or data)
