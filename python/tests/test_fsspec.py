"""fsspec's own local file system is the oracle."""

from pathlib import Path
from typing import Any

import fsspec
import numpy
import pandas

from capstan.filesystem import CapstanFileSystem
from support import FILES, WithFiles, batched, contents, name


class FileSystem(WithFiles):
    def test_the_installed_package_registers_the_protocol(self) -> None:
        self.assertIsInstance(fsspec.filesystem("capstan"), CapstanFileSystem)
        with fsspec.open(f"capstan://{self.set}/{name(1)}") as file:
            self.assertEqual(file.read(), contents(1))

    def test_cat(self) -> None:
        ours, local = CapstanFileSystem(), fsspec.filesystem("file")
        before = batched()
        got = ours.cat(f"capstan://{self.set}/*/*")
        self.assert_batched(before, FILES)
        self.assertTrue(got == local.cat(f"{self.set}/*/*"))
        one, missing = f"{self.set}/{name(1)}", f"{self.set}/missing"
        self.assertEqual(ours.cat(one, start=2, end=9), contents(1)[2:9])
        self.assertEqual(ours.cat([one, missing], on_error="omit"), {one: contents(1)})
        returned = ours.cat([one, missing], on_error="return")
        self.assertIsInstance(isinstance(returned, dict) and returned[missing], FileNotFoundError)
        with self.assertRaises(FileNotFoundError):
            ours.cat([one, missing])

    def test_cat_ranges(self) -> None:
        ours, paths = CapstanFileSystem(), [f"{self.set}/{name(i)}" for i in range(5, 11)]
        starts, ends = [0, None, 3, -9, 2, 9], [8, 5, None, None, -2, 4]
        want = [contents(5 + i)[start:end] for i, (start, end) in enumerate(zip(starts, ends))]
        before = batched()
        self.assertEqual(ours.cat_ranges(paths, starts, ends), want)
        self.assert_batched(before, 4)
        self.assertEqual(ours.cat_ranges([], [], []), [])
        self.assertIsInstance(ours.cat_ranges([f"{self.set}/c1"], 0, 1)[0], IsADirectoryError)
        with self.assertRaises(ValueError):
            ours.cat_ranges(paths, [0], None)

    def test_arrays_and_series_are_taken_as_lists(self) -> None:
        ours, local = CapstanFileSystem(), fsspec.filesystem("file")
        paths = [f"{self.set}/{name(i)}" for i in range(5, 8)]
        starts, ends = [0, 3, 9], [8, 20, 9]
        want = local.cat_ranges(paths, starts, ends)
        kinds: dict[str, Any] = {
            "tuple": tuple,
            "array": numpy.array,
            "list of NumPy's scalars": lambda values: list(numpy.array(values)),
            "series": lambda values: pandas.Series(values, index=[7, 5, 6]),
        }
        for kind, convert in kinds.items():
            with self.subTest(kind):
                before = batched()
                self.assertEqual(ours.cat_ranges(*map(convert, (paths, starts, ends))), want)
                self.assertEqual(ours.cat(convert(paths)), local.cat(paths))
                self.assert_batched(before, 2 * len(paths))
        self.assertEqual(ours.cat(Path(paths[0])), local.cat(paths[0]))

    def test_unsigned_bounds_do_not_wrap_around(self) -> None:
        ours, paths = CapstanFileSystem(), [f"{self.set}/{name(5)}"]
        self.assertEqual(ours.cat_ranges(paths, numpy.uint64(9), numpy.uint64(4)), [b""])
        with self.assertRaises(TypeError):
            ours.cat_ranges(paths, numpy.array([0.5]), None)
