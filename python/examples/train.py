"""Train a classifier on DIR/CLASS/FILE, where each file is 32 x 32 RGB pixels.

python train.py --create DIR    # writes a small dataset
python train.py DIR
"""

import argparse
import os
import random

import torch

import capstan

CLASSES, SAMPLE_BYTES = 10, 3 * 32 * 32


def create(root: str, samples: int) -> None:
    for i in range(samples):
        label = i % CLASSES
        pixels = bytearray(random.randbytes(SAMPLE_BYTES))
        pixels[label * 300 : (label + 1) * 300] = bytes(300)  # a black stripe marks the class
        os.makedirs(f"{root}/{label}", exist_ok=True)
        with open(f"{root}/{label}/{i}.rgb", "wb") as file:
            file.write(pixels)


def decode(data: bytes) -> torch.Tensor:
    return torch.frombuffer(bytearray(data), dtype=torch.uint8) / 255 - 0.5


def class_of(path: str) -> int:
    return int(os.path.dirname(path))


def train(root: str, epochs: int) -> None:
    try:
        capstan.check_batches(root)
    except OSError as error:
        print(f"reading with threads: {error}")
    data = capstan.Dataset(root, transform=decode, label=class_of)
    loader = torch.utils.data.DataLoader(data, batch_size=256, shuffle=True, num_workers=2)
    model = torch.nn.Linear(SAMPLE_BYTES, CLASSES)
    optimizer = torch.optim.SGD(model.parameters(), lr=0.1)
    for epoch in range(epochs):
        right = 0
        for images, labels in loader:
            scores = model(images)
            optimizer.zero_grad()
            torch.nn.functional.cross_entropy(scores, labels).backward()
            optimizer.step()
            right += int((scores.argmax(1) == labels).sum())
        print(f"epoch {epoch}: {right} of {len(data)} right")


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("root")
    parser.add_argument("--create", action="store_true")
    args = parser.parse_args()
    if args.create:
        create(args.root, samples=1000)
    else:
        train(args.root, epochs=2)
