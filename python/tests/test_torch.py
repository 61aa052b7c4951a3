"""A real DataLoader."""

import os
import signal
import subprocess
import sys
import time
import unittest
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from torch.utils.data import DataLoader

import capstan
from support import FILES, MOUNT, WithFiles, batched, command, contents, metric


def verified(data: bytes) -> int:
    index = int.from_bytes(data[:4], "big")
    if data != contents(index):
        raise ValueError(f"sample {index} is wrong")
    return index


def fatal(data: bytes) -> int:
    os.kill(os.getpid(), signal.SIGKILL)
    return len(data)


class Loader(WithFiles):
    def loader(self, start_method: str) -> Any:
        data = capstan.Dataset(self.set, transform=verified)
        data[0]  # the parent has used the package before it forks
        return DataLoader(data, 32, True, num_workers=2, multiprocessing_context=start_method)

    def assert_epoch(self, batches: Iterable[Any]) -> None:
        self.assertEqual(sorted(int(i) for batch in batches for i in batch), list(range(FILES)))

    def test_forked_and_spawned_workers(self) -> None:
        for start_method in "fork", "spawn":
            with self.subTest(start_method):
                loader = self.loader(start_method)
                before = batched()
                self.assert_epoch(loader)
                self.assert_batched(before, FILES)

    @unittest.skipUnless(MOUNT, "needs a mount")
    def test_takeovers_in_mid_epoch(self) -> None:
        batches = []
        for batch in self.loader("fork"):
            batches.append(batch)
            if len(batches) in (1, 5):
                command("mount", "--takeover", MOUNT)
        self.assert_epoch(batches)
        self.assertGreater(batched(), 0)

    def test_a_killed_worker_leaves_nothing_behind(self) -> None:
        with self.assertRaisesRegex(RuntimeError, "worker"):
            list(DataLoader(capstan.Dataset(self.set, transform=fatal), 32, num_workers=1))
        self.assert_epoch(self.loader("fork"))
        deadline = time.monotonic() + 30
        while MOUNT and metric("mount_batch_memory_bytes") > 0:
            self.assertLess(time.monotonic(), deadline)

    def test_the_example_learns(self) -> None:
        program = [sys.executable, Path(__file__).parent.parent / "examples/train.py"]
        subprocess.run([*map(str, program), "--create", f"{self.root}/stripes"], check=True)
        before = batched()
        output = subprocess.check_output([*map(str, program), f"{self.root}/stripes"], text=True)
        self.assertRegex(output, r"epoch 1: (9\d\d|1000) of 1000 right")
        self.assert_batched(before, 2000)
