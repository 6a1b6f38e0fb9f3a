"""The documents that the libraries store, their embeddings, and the exact answers about them."""

import random
from dataclasses import dataclass
from functools import cache

import numpy
from langchain_core.embeddings import Embeddings

DIMENSIONS = 48
COLORS = ["red", "green", "blue", "black", "white"]
MATERIALS = ["steel", "oak", "wool", "glass", "copper", "linen", "clay"]
KINDS = ["lamp", "chair", "kettle", "blanket", "mirror", "basket", "clock", "vase", "bench"]


@dataclass(frozen=True)
class Product:
    sku: str
    text: str
    color: str
    price: int


def product(number: int) -> Product:
    color, material, kind = (names[number % len(names)] for names in (COLORS, MATERIALS, KINDS))
    sku = f"sku{number:04}"
    return Product(sku, f"{color} {material} {kind} {sku}", color, number * 37 % 1500)


PRODUCTS = [product(number) for number in range(1500)]


@cache
def direction(term: str) -> numpy.ndarray:
    source = random.Random(term)
    return numpy.array([source.random() - 0.5 for _ in range(DIMENSIONS)])


@cache
def unit_vector(text: str) -> numpy.ndarray:
    total = sum(direction(term) for term in text.lower().split())
    return total / numpy.linalg.norm(total)


def embed(text: str, **_: object) -> list[float]:
    """The sum of a fixed random vector for each term, so texts that share terms are close."""
    return unit_vector(text).tolist()


class TermEmbeddings(Embeddings):
    def embed_documents(self, texts: list[str]) -> list[list[float]]:
        return [embed(text) for text in texts]

    def embed_query(self, text: str) -> list[float]:
        return embed(text)


def distance(text: str, item: Product) -> float:
    return 1 - float(unit_vector(text) @ unit_vector(item.text))


def nearest(text: str, count: int, among: list[Product]) -> list[str]:
    return [item.sku for item in sorted(among, key=lambda item: distance(text, item))[:count]]


class Answers(dict[str, object]):
    """What the queries have returned, by their names."""

    def expect(self, name: str, found: object, expected: object) -> None:
        assert expected, f"{name} expects nothing"
        assert found == expected, f"{name} returned {found!r}, but must return {expected!r}"
        self[name] = found
