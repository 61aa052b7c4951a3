"""What a caller asks for, and its checked form."""

from __future__ import annotations

import operator
import os
from typing import Optional, Union

StrPath = Union[str, "os.PathLike[str]"]

Item = Union[StrPath, tuple[StrPath, int, Optional[int]]]
"""A path, or ``(path, offset, length)``. A length of None means the rest of the file."""

Range = tuple[str, int, int]

MAX_OFFSET = 2**63 - 1
TO_END = 2**64 - 1


def to_range(item: Item) -> Range:
    """Check an item. Raises TypeError or ValueError."""
    if not isinstance(item, (tuple, list)):
        return to_path(item), 0, TO_END
    if len(item) != 3:
        raise ValueError(f"{item!r}: want a path or (path, offset, length)")
    offset = operator.index(item[1])
    length = TO_END if item[2] is None else operator.index(item[2])
    if not 0 <= offset <= MAX_OFFSET or length < 0:
        raise ValueError(f"{item!r}: offset and length must not be negative, nor the offset 2**63")
    return to_path(item[0]), offset, min(length, TO_END)


def to_path(path: StrPath) -> str:
    """Check a path. Raises TypeError or ValueError."""
    text = path if isinstance(path, str) else os.fsdecode(path)
    if "\0" in text:
        raise ValueError(f"{text!r}: a path must not contain a null byte")
    return text
