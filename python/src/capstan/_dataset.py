"""A dataset for PyTorch's DataLoader, which needs no import of PyTorch."""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from functools import cached_property
from typing import Any, Callable, Generic, TypeVar, overload

from ._items import Item, StrPath, to_path
from ._listing import Listing
from ._read import read_many

Sample = TypeVar("Sample", covariant=True)


class Dataset(Generic[Sample]):
    """A map-style dataset that reads each batch of a DataLoader with one ``read_many``.

    ``items`` are as for ``read_many``. Without them, the dataset has the files below ``root`` in
    sorted order, except hidden ones and those in hidden directories. A sample is
    ``transform(data)``, or the data itself. With ``label``, it is the pair of that and
    ``label(path)``, where the path is relative to ``root``.
    """

    @overload
    def __init__(
        self: Dataset[bytes], root: StrPath, items: Sequence[Item] | None = ...
    ) -> None: ...

    @overload
    def __init__(
        self,
        root: StrPath,
        items: Sequence[Item] | None = ...,
        *,
        transform: Callable[[bytes], Sample],
    ) -> None: ...

    @overload
    def __init__(
        self: Dataset[tuple[Any, Any]],
        root: StrPath,
        items: Sequence[Item] | None = ...,
        *,
        transform: Callable[[bytes], object] | None = ...,
        label: Callable[[str], object],
    ) -> None: ...

    def __init__(
        self,
        root: StrPath,
        items: Sequence[Item] | None = None,
        *,
        transform: Callable[[bytes], Any] | None = None,
        label: Callable[[str], Any] | None = None,
    ) -> None:
        if isinstance(items, (str, bytes)):
            raise TypeError(f"items is the single path {items!r}: put it in a list")
        # Not abspath, which would remove a ".." that follows a symbolic link.
        self.root = os.path.join(os.getcwd(), to_path(root))
        if items is None:
            self._listing = Listing(self.root)
        else:
            self.items = items
        self.transform = transform
        self.label = label

    @cached_property
    def items(self) -> Sequence[Item]:
        """The items. The first use turns a listing into a list, which workers copy."""
        return [self._listing[index] for index in range(len(self._listing))]

    def _current(self) -> Sequence[Item] | Listing:
        # Whoever has got the list may have changed it.
        return self.items if "items" in vars(self) else self._listing

    def __len__(self) -> int:
        return len(self._current())

    def __getitem__(self, index: int) -> Sample:
        return self._read([index])[0]

    def __getitems__(self, indices: Iterable[int]) -> list[Sample]:
        """Return the samples of a batch. DataLoader calls this from PyTorch 1.13 on."""
        if type(self).__getitem__ is not Dataset.__getitem__:
            return [self[index] for index in indices]  # a subclass has changed the samples
        return self._read(indices)

    def _read(self, indices: Iterable[int]) -> list[Sample]:
        current = self._current()
        items = [current[index] for index in indices]
        samples: list[Any] = read_many(self.root, items)
        if self.transform is not None:
            samples = [self.transform(data) for data in samples]
        if self.label is not None:
            paths = (
                to_path(item[0] if isinstance(item, (tuple, list)) else item) for item in items
            )
            samples = [(sample, self.label(path)) for sample, path in zip(samples, paths)]
        return samples
