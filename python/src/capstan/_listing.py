"""The files of a dataset, in a form that forked workers share with their parent."""

from __future__ import annotations

import os
from array import array
from collections.abc import Iterator
from itertools import accumulate


class Listing:
    """The sorted paths of the files below a directory, without the hidden ones.

    A list would not do. To use a string changes its reference count, so each forked worker would
    come to copy all pages of the list.
    """

    def __init__(self, root: str) -> None:
        paths = [os.fsencode(path) for path in sorted(_files(root, ""))]
        self._text = b"".join(paths)
        self._offsets = array("Q", accumulate(map(len, paths), initial=0))

    def __len__(self) -> int:
        return len(self._offsets) - 1

    def __getitem__(self, index: int) -> str:
        at = range(len(self))[index]  # checks the index, and counts a negative one from the end
        return os.fsdecode(self._text[self._offsets[at] : self._offsets[at + 1]])


def _files(root: str, prefix: str) -> Iterator[str]:
    """Yield relative paths. Unlike os.walk, this raises what it cannot list."""
    with os.scandir(os.path.join(root, prefix)) as listing:
        entries = [entry for entry in listing if not entry.name.startswith(".")]
    for entry in entries:
        if entry.is_dir():
            yield from _files(root, prefix + entry.name + "/")
        elif entry.is_file():
            yield prefix + entry.name
        elif entry.is_symlink():
            entry.stat()  # raises for a broken link, whose sample would be missing
