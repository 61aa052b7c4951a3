"""fsspec's local file system, with batches for ``cat`` and ``cat_ranges``."""

from __future__ import annotations

import operator
import os
from collections.abc import Iterable
from typing import Any, Literal, Optional, SupportsIndex, Union

from fsspec.implementations.local import LocalFileSystem

from ._items import StrPath
from ._read import read_many

_Bound = Optional[int]
_Bounds = Union[SupportsIndex, Iterable[Optional[SupportsIndex]], None]


class CapstanFileSystem(LocalFileSystem):  # type: ignore[misc]
    """The protocol ``capstan``. Paths are local ones, as in ``capstan:///scratch/set/a.jpg``."""

    protocol = "capstan"

    @classmethod
    def _strip_protocol(cls, path: StrPath | list[StrPath]) -> Any:
        if isinstance(path, list):
            return [cls._strip_protocol(each) for each in path]
        return super()._strip_protocol(os.fspath(path).removeprefix("capstan://"))

    def unstrip_protocol(self, name: str) -> str:
        return f"capstan://{self._strip_protocol(name)}"

    def cat(
        self,
        path: StrPath | Iterable[StrPath],
        recursive: bool = False,
        on_error: Literal["raise", "omit", "return"] = "raise",
        start: _Bound = None,
        end: _Bound = None,
        **options: Any,
    ) -> bytes | dict[str, bytes | OSError]:
        """Return the contents of one file, or a dict for a list, a pattern or a tree."""
        asked = os.fspath(path) if isinstance(path, (str, os.PathLike)) else list(path)
        paths: list[str] = self.expand_path(asked, recursive=recursive)
        if isinstance(asked, str) and paths == [self._strip_protocol(asked)]:
            data: bytes = self.cat_file(paths[0], start=start, end=end, **options)
            return data
        errors: Literal["raise", "return"] = "raise" if on_error == "raise" else "return"
        results = zip(paths, self.cat_ranges(paths, start, end, on_error=errors, **options))
        return {p: r for p, r in results if on_error != "omit" or isinstance(r, bytes)}

    def cat_ranges(
        self,
        paths: Iterable[StrPath],
        starts: _Bounds,
        ends: _Bounds,
        max_gap: int | None = None,
        on_error: Literal["raise", "return"] = "return",
        **options: Any,
    ) -> list[bytes | OSError]:
        """Return ``contents[start:end]`` of each file."""
        if isinstance(paths, str):
            raise TypeError(f"paths is the single path {paths!r}: put it in a list")
        if max_gap is not None:
            raise NotImplementedError("max_gap is not supported")
        names = [self._strip_protocol(path) for path in paths]
        wanted = list(zip(names, _for_each(starts, names), _for_each(ends, names)))
        items = {} if options else _items(wanted)
        batched = dict(zip(items, read_many("/", items.values(), errors="return")))
        results = [
            batched[i] if i in batched else self._cat_one(*each, options)
            for i, each in enumerate(wanted)
        ]
        for result in results:
            if on_error != "return" and isinstance(result, OSError):
                raise result
        return results

    def _cat_one(
        self, path: str, start: _Bound, end: _Bound, options: dict[str, Any]
    ) -> bytes | OSError:
        try:
            data: bytes = self.cat_file(path, start=start, end=end, **options)
        except OSError as error:
            return error
        return data


def _for_each(bounds: _Bounds, paths: list[str]) -> list[_Bound]:
    """Return Python's own integers, since a difference of NumPy's unsigned ones wraps around."""
    given = list(bounds) if isinstance(bounds, Iterable) else [bounds] * len(paths)
    if len(given) != len(paths):
        raise ValueError(f"{len(given)} starts or ends for {len(paths)} paths")
    return [None if bound is None else operator.index(bound) for bound in given]


def _items(wanted: list[tuple[str, _Bound, _Bound]]) -> dict[int, tuple[str, int, _Bound]]:
    """Return the ranges by index, except those that count from the end of their file."""
    return {
        i: (path, start or 0, None if end is None else max(0, end - (start or 0)))
        for i, (path, start, end) in enumerate(wanted)
        if (start or 0) >= 0 and (end or 0) >= 0
    }
