"""Tests that need only the standard library."""

from __future__ import annotations

import errno
import gc
import os
import pickle
import subprocess
import sys
import unittest
from typing import Any, BinaryIO
from unittest import mock

import capstan
from capstan import _batch
from support import FILES, MOUNT, WithFiles, batched, command, contents, name


class ReadMany(WithFiles):
    def test_more_items_than_one_queue_takes(self) -> None:
        order = [i * 31 % FILES for i in range(5000)]
        before = batched()
        got = capstan.read_many(self.set, (name(i) for i in order))
        self.assertTrue(got == [contents(i) for i in order])
        self.assert_batched(before, len(order))

    def test_ranges_are_cut_at_the_end(self) -> None:
        ranges = [(0, 0), (5, 70_000), (109_999, 9), (110_000, 1), (2**62, 2**70), (7, None)]
        got = capstan.read_many(self.set, [(name(0), at, n) for at, n in ranges])
        self.assertTrue(got == [contents(0)[at:][:n] for at, n in ranges])
        self.assertEqual(capstan.read_many(self.set, []), [])

    def test_unusual_paths_are_read_as_by_open(self) -> None:
        odd = "space \n é " + os.fsdecode(b"\xff")
        (self.root / odd).write_bytes(b"odd")
        (self.root / "link").symlink_to("set/c1")
        (self.root / "large").write_bytes(b"L" * (5 << 20))
        paths: list[capstan.Item] = [odd, "link/s1", "set/c2/../c1/s1", self.set / "c1/s1", "large"]
        got = capstan.read_many(self.root, paths)
        self.assertTrue(got == [b"odd", contents(1), contents(1), contents(1), b"L" * (5 << 20)])

    def test_absolute_paths_are_batched_beside_relative_ones(self) -> None:
        paths = [f"{self.set}/{name(i)}" if i % 3 else name(i) for i in range(FILES)]
        before = batched()
        got = capstan.read_many(self.set, paths)
        self.assertTrue(got == [contents(i) for i in range(FILES)])
        self.assertEqual(capstan.read_many("/elsewhere", [(paths[1], 0, 4)]), [b"\0\0\0\1"])
        self.assert_batched(before, FILES + 1)
        with self.assertRaises(FileNotFoundError) as raised:
            capstan.read_many(self.set, [paths[1], f"{self.set}/c1/missing"])
        self.assertEqual(raised.exception.filename, f"{self.set}/c1/missing")

    def test_links_that_lead_out_of_the_root_are_batched(self) -> None:
        links = self.root / "snapshots/main"
        links.mkdir(parents=True)
        for i in range(20):
            (links / str(i)).symlink_to(f"../../set/{name(i)}")
        for prefix in "", f"{links}/":
            before = batched()
            got = capstan.read_many(links, [f"{prefix}{i}" for i in range(20)])
            self.assertTrue(got == [contents(i) for i in range(20)])
            self.assert_batched(before, 20)

    def test_errors_name_their_file(self) -> None:
        paths = ["missing", name(1), "c1", "c1/s1/below", "n" * 20_000]
        got = capstan.read_many(self.set, paths, errors="return")
        want = [errno.ENOENT, contents(1), errno.EISDIR, errno.ENOTDIR, errno.ENAMETOOLONG]
        self.assertEqual([r.errno if isinstance(r, OSError) else r for r in got], want)
        for root in self.set, self.root / "absent":
            with self.assertRaises(FileNotFoundError) as raised:
                capstan.read_many(root, ["missing"])
            self.assertEqual(raised.exception.filename, f"{root}/missing")

    def test_bad_arguments_are_refused(self) -> None:
        bad: list[Any] = [
            "a",
            [3],
            ["a\0"],
            [("a", -1, 1)],
            [("a", 0, -1)],
            [("a", 0.5, 1)],
            [("a",)],
        ]
        for items in bad:
            with self.subTest(items), self.assertRaises((TypeError, ValueError)):
                capstan.read_many(self.set, items)
        with self.assertRaisesRegex(ValueError, "threads"):
            capstan.read_many(self.set, [], threads=0)

    def test_check_says_why_there_are_no_batches(self) -> None:
        if MOUNT:
            capstan.check_batches(self.set)
        with self.assertRaisesRegex(OSError, "not a Capstan mount with the option batch"):
            capstan.check_batches(os.path.dirname(sys.executable))

    def test_nothing_heavy_is_imported(self) -> None:
        script = "import capstan, sys; print({'torch', 'fsspec'} & set(sys.modules))"
        self.assertEqual(subprocess.check_output([sys.executable, "-c", script]), b"set()\n")

    @unittest.skipUnless(MOUNT, "needs a mount")
    def test_a_takeover_in_mid_batch_costs_only_the_rest(self) -> None:
        receive = _batch._receive

        def interrupted(file: BinaryIO, count: int, results: list[bytes | int]) -> None:
            if not results:
                receive(file, 10, results)
                command("mount", "--takeover", MOUNT)
                count -= 10
            receive(file, count, results)

        with mock.patch.object(_batch, "_receive", interrupted):
            got = capstan.read_many(self.set, [name(i) for i in range(FILES)])
        self.assertTrue(got == [contents(i) for i in range(FILES)])
        self.assertTrue(0 < batched() <= FILES - 10)


class Reversed(capstan.Dataset[bytes]):
    def __getitem__(self, index: int) -> bytes:
        return super().__getitem__(index)[::-1]


class Datasets(WithFiles):
    def test_it_has_all_files_in_order(self) -> None:
        data = pickle.loads(pickle.dumps(capstan.Dataset(self.set, transform=len, label=str)))
        want = sorted((name(i), len(contents(i))) for i in range(FILES))
        before = batched()
        self.assertEqual(data.__getitems__(range(len(data))), [(n, path) for path, n in want])
        self.assert_batched(before, FILES)
        self.assertEqual(data[-1][1], want[-1][0])
        with self.assertRaises(IndexError):
            data[FILES]

    def test_hidden_files_are_no_samples(self) -> None:
        top = self.root / ".hidden-root"
        for path in "0/a.b", ".DS_Store", "0/._a.b", "0/.ipynb_checkpoints/a.b":
            (top / path).parent.mkdir(parents=True, exist_ok=True)
            (top / path).touch()
        self.assertEqual(capstan.Dataset(top).items, ["0/a.b"])

    def test_a_listing_has_no_object_for_each_sample(self) -> None:
        capstan.Dataset(self.set)[0]  # fills the interpreter's caches
        gc.collect()
        before = sys.getallocatedblocks()
        data = capstan.Dataset(self.set)
        data.__getitems__(range(len(data)))
        gc.collect()
        self.assertLess(sys.getallocatedblocks() - before, FILES // 2)

    def test_a_changed_list_of_items_counts(self) -> None:
        data = capstan.Dataset(self.set, label=str)
        items: Any = data.items
        del items[1:]
        items.insert(0, name(5))
        self.assertEqual([data[i][1] for i in range(len(data))], [name(5), name(0)])

    def test_a_subclass_keeps_its_samples(self) -> None:
        data = Reversed(self.set, [(name(3), 0, 4)])
        self.assertEqual(data.__getitems__([0]), [b"\3\0\0\0"])

    def test_no_sample_is_left_out_in_silence(self) -> None:
        (self.root / "broken").symlink_to("nowhere")
        for root in self.root, self.root / "absent":
            with self.assertRaises(FileNotFoundError):
                capstan.Dataset(root)
