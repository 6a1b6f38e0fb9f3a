"""Embeds WordNet's definitions with all-MiniLM-L6-v2, for the benchmark of the vector index.

    embed.py WORDNET_DIR OUTPUT

OUTPUT gets 101,000 distinct definitions in a fixed random order, each as 384 little-endian floats
of length 1. WordNet is Princeton University's; the model is from Sentence Transformers.
"""

import random
import sys
from pathlib import Path

import numpy as np
import onnxruntime
from huggingface_hub import hf_hub_download
from tokenizers import Tokenizer

MODEL = "Xenova/all-MiniLM-L6-v2"
COUNT, DIMENSIONS, BATCH = 101_000, 384, 64


def definitions(folder: Path) -> list[str]:
    """The gloss of each synset, without its examples."""
    lines = (line for path in folder.glob("data.*") for line in path.read_text().splitlines())
    glosses = (line.partition(" | ")[2] for line in lines if not line.startswith(" "))
    texts = sorted({gloss.split('; "')[0].strip() for gloss in glosses})
    return random.Random(1).sample(texts, COUNT)


def main(folder: Path, output: Path) -> None:
    tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json"))
    tokenizer.padding = None
    model = onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model.onnx"))
    tokens = [encoding.ids for encoding in tokenizer.compile().encode_batch(definitions(folder))]
    # Texts of one length need no padding.
    by_length: dict[int, list[int]] = {}
    for row, ids in enumerate(tokens):
        by_length.setdefault(len(ids), []).append(row)
    vectors = np.zeros((COUNT, DIMENSIONS), dtype="<f4")
    for rows in by_length.values():
        for start in range(0, len(rows), BATCH):
            batch = rows[start : start + BATCH]
            ids = np.array([tokens[row] for row in batch], dtype=np.int64)
            inputs = {"input_ids": ids, "attention_mask": ids * 0 + 1, "token_type_ids": ids * 0}
            vectors[batch] = model.run(None, inputs)[0].mean(axis=1)
    (vectors / np.linalg.norm(vectors, axis=1, keepdims=True)).tofile(output)


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]))
