"""read_many, which combines batches and plain reads."""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from typing import Literal, overload

from ._batch import DECLINED, check_batches, read_batch
from ._items import Item, Range, StrPath, to_path, to_range
from ._plain import read_plain


@overload
def read_many(
    root: StrPath,
    items: Iterable[Item],
    *,
    errors: Literal["raise"] = ...,
    threads: int = ...,
) -> list[bytes]: ...


@overload
def read_many(
    root: StrPath,
    items: Iterable[Item],
    *,
    errors: Literal["return"],
    threads: int = ...,
) -> list[bytes | OSError]: ...


def read_many(
    root: StrPath,
    items: Iterable[Item],
    *,
    errors: Literal["raise", "return"] = "raise",
    threads: int = 32,
) -> list[bytes] | list[bytes | OSError]:
    """Return the contents of files, in the order of ``items``.

    An item is a path, or ``(path, offset, length)``. A range that passes the end of its file is cut
    there. A path is absolute or relative to ``root``, as with ``os.path.join``.

    The OSError of the first item that failed is raised. With ``errors="return"``, each error takes
    the place of its item's data instead. Up to ``threads`` threads read what cannot be batched.
    """
    if isinstance(items, (str, bytes)):
        raise TypeError(f"items is the single path {items!r}: put it in a list")
    if errors not in ("raise", "return"):
        raise ValueError(f'errors is {errors!r}: want "raise" or "return"')
    if threads < 1:
        raise ValueError(f"threads is {threads}: want at least 1")
    directory = to_path(root)
    ranges = [to_range(item) for item in items]
    answers = _read_batches(directory, ranges)
    declined = [r for r, a in zip(ranges, answers) if isinstance(a, int) and a == DECLINED]
    plain = iter(read_plain(directory, declined, threads))
    results: list[bytes | OSError] = []
    for (path, _, _), answer in zip(ranges, answers):
        if isinstance(answer, bytes):
            results.append(answer)
            continue
        if answer == DECLINED:
            result = next(plain)
        else:
            result = OSError(answer, os.strerror(answer), os.path.join(directory, path))
        if errors == "raise" and isinstance(result, OSError):
            raise result
        results.append(result)
    return results


def _read_batches(root: str, ranges: Sequence[Range]) -> list[bytes | int]:
    """Like read_batch, which takes only relative paths, but for absolute ones too."""
    absolute = [each for each in ranges if each[0].startswith("/")]
    if not absolute:
        return _read_with_links(root, ranges)
    prefix = os.path.commonprefix([path for path, _, _ in absolute])
    parent = prefix[: prefix.rfind("/") + 1]
    below = [(path[len(parent) :].lstrip("/"), at, length) for path, at, length in absolute]
    of_absolute = iter(_read_with_links(parent, below))
    relative = [each for each in ranges if not each[0].startswith("/")]
    of_relative = iter(_read_with_links(root, relative))
    return [next(of_absolute if path.startswith("/") else of_relative) for path, _, _ in ranges]


def _read_with_links(root: str, ranges: Sequence[Range]) -> list[bytes | int]:
    """Like read_batch, but also for links that lead out of ``root``, as in a Hugging Face cache.

    The mount follows links only below the batch's directory. So what it declines is submitted
    again, to the ancestor that has the target of the first such item.
    """
    answers = read_batch(root, ranges)
    declined = [i for i, a in enumerate(answers) if isinstance(a, int) and a == DECLINED]
    if len(declined) < 2:
        return answers
    try:
        check_batches(root)
        real_root = os.path.realpath(root)
        target = os.path.realpath(os.path.join(root, ranges[declined[0]][0]))
    except OSError:
        return answers  # plain reads succeed, or raise the error with the name of their file
    ancestor = os.path.commonpath([real_root, target])
    if ancestor == real_root:
        return answers
    prefix = os.path.relpath(real_root, ancestor)
    again = [(f"{prefix}/{path}", at, n) for path, at, n in (ranges[i] for i in declined)]
    for i, answer in zip(declined, read_batch(ancestor, again)):
        answers[i] = answer
    return answers
