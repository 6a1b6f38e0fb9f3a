"""redisvl: an HNSW index of hashes with each kind of query, and the semantic cache."""

import time
from collections import Counter

import numpy
from redis import Redis, RedisCluster
from redis.commands.search import reducers
from redisvl.extensions.cache.llm import SemanticCache
from redisvl.index import SearchIndex
from redisvl.query import (
    AggregateHybridQuery,
    AggregationQuery,
    CountQuery,
    FilterQuery,
    HybridQuery,
    TextQuery,
    VectorQuery,
    VectorRangeQuery,
)
from redisvl.query.filter import Num, Tag
from redisvl.utils.vectorize import CustomVectorizer

from catalog import DIMENSIONS, PRODUCTS, Answers, Product, distance, embed, nearest

# So high that the approximate search of this small graph is exact.
EF_RUNTIME = 500
QUESTION = "copper kettle"


def record(item: Product) -> dict[str, object]:
    return vars(item) | {"embedding": numpy.array(embed(item.text), "float32").tobytes()}


class App:
    def __init__(self, client: Redis, name: str) -> None:
        vector = {"algorithm": "hnsw", "dims": DIMENSIONS, "distance_metric": "cosine"}
        fields = [
            {"name": "sku", "type": "tag"},
            {"name": "text", "type": "text"},
            {"name": "color", "type": "tag"},
            {"name": "price", "type": "numeric", "attrs": {"sortable": True}},
            {"name": "embedding", "type": "vector", "attrs": vector | {"ef_runtime": EF_RUNTIME}},
        ]
        schema = {"index": {"name": name, "prefix": f"{name}:item"}, "fields": fields}
        self.index = SearchIndex.from_dict(schema, redis_client=client)
        self.client, self.name = client, name

    def cache(self, create_index: bool = False) -> SemanticCache:
        return SemanticCache(
            f"{self.name}-cache",
            distance_threshold=0.15,
            vectorizer=CustomVectorizer(embed),
            redis_client=self.client,
            create_index=create_index,
        )

    def load(self) -> None:
        # Half of the keys are indexed by a backfill.
        self.index.load(map(record, PRODUCTS[::2]), id_field="sku")
        self.index.create()
        self.index.load(map(record, PRODUCTS[1::2]), id_field="sku")
        while int(self.index.info()["indexing"]):
            time.sleep(0.1)
        cache = self.cache(create_index=True)
        for item in PRODUCTS[:20]:
            cache.store(f"what does the {item.text} cost", str(item.price))

    def check(self, answers: Answers) -> None:
        answers.expect("documents", int(self.index.info()["num_docs"]), len(PRODUCTS))
        self.check_vectors(answers)
        self.check_filters_and_text(answers)
        self.check_hybrid(answers)
        self.check_aggregation(answers)
        self.check_writes(answers)
        cache, item = self.cache(), PRODUCTS[7]
        hits = cache.check(f"what does the {item.text} cost today")
        answers.expect("cache", [hit["response"] for hit in hits], [str(item.price)])
        assert cache.check("will it rain tomorrow") == []

    def skus(self, query: object) -> list[str]:
        return [row["sku"] for row in self.index.query(query)]

    def check_vectors(self, answers: Answers) -> None:
        query = VectorQuery(embed(QUESTION), "embedding", ["sku"], num_results=10)
        answers.expect("vector", self.skus(query), nearest(QUESTION, 10, PRODUCTS))
        query.set_filter((Tag("color") == "blue") & (Num("price") < 700))
        among = [item for item in PRODUCTS if item.color == "blue" and item.price < 700]
        answers.expect("vector with a filter", self.skus(query), nearest(QUESTION, 10, among))
        among = [item for item in PRODUCTS if distance(QUESTION, item) <= 0.3]
        query = VectorRangeQuery(
            embed(QUESTION), "embedding", ["sku"], distance_threshold=0.3, epsilon=1, num_results=99
        )
        answers.expect("vector range", self.skus(query), nearest(QUESTION, 99, among))

    def check_filters_and_text(self, answers: Answers) -> None:
        chosen = (Tag("color") == ["red", "white"]) & Num("price").between(100, 400)
        among = [it for it in PRODUCTS if it.color in ("red", "white") and 100 <= it.price <= 400]
        answers.expect("count", self.index.query(CountQuery(chosen)), len(among))
        pages = self.index.paginate(FilterQuery(chosen, ["sku"]).sort_by("price"), page_size=50)
        by_price = [item.sku for item in sorted(among, key=lambda item: item.price)]
        answers.expect("pages", [row["sku"] for page in pages for row in page], by_price)
        # Only the set of documents is compared.
        query = TextQuery("mirrors", "text", return_fields=["sku"], num_results=500)
        mirrors = [item.sku for item in PRODUCTS if "mirror" in item.text]
        answers.expect("text", sorted(self.skus(query)), mirrors)

    def check_hybrid(self, answers: Answers) -> None:
        # The text matches one product, and the vector is nearest to others.
        other, similar = PRODUCTS[0].sku, nearest(QUESTION, 5, PRODUCTS)
        assert other not in similar
        query = HybridQuery(
            other,
            "text",
            embed(QUESTION),
            "embedding",
            vector_search_method="KNN",
            knn_ef_runtime=EF_RUNTIME,
            combination_method="LINEAR",
            num_results=6,
            return_fields=["sku"],
        )
        # redis-py's cluster client does not know where to send FT.HYBRID.
        if not isinstance(self.client, RedisCluster):
            answers.expect("hybrid", self.skus(query), [other, *similar])
        query = AggregateHybridQuery(
            similar[3], "text", embed(QUESTION), "embedding", num_results=5, return_fields=["sku"]
        )
        expected = [similar[3], *similar[:3], similar[4]]
        answers.expect("hybrid by aggregation", self.skus(query), expected)

    def check_aggregation(self, answers: Answers) -> None:
        count, total = reducers.count().alias("count"), reducers.sum("@price").alias("total")
        result = self.index.aggregate(AggregationQuery("*").group_by("@color", count, total))
        rows = [dict(zip(row[::2], row[1::2])) for row in result.rows]
        found = sorted((it[b"color"].decode(), int(it[b"count"]), int(it[b"total"])) for it in rows)
        expected = [
            (color, count, sum(item.price for item in PRODUCTS if item.color == color))
            for color, count in sorted(Counter(item.color for item in PRODUCTS).items())
        ]
        answers.expect("aggregation", found, expected)

    def check_writes(self, answers: Answers) -> None:
        item = Product("extra", "golden telescope", "gold", 1)
        query = VectorQuery(embed(item.text), "embedding", ["sku"], num_results=1)
        keys = self.index.load([record(item)], id_field="sku")
        answers.expect("after a write", self.skus(query), [item.sku])
        assert self.index.drop_keys(keys) == 1
        answers.expect("after a deletion", self.skus(query), nearest(item.text, 1, PRODUCTS))
