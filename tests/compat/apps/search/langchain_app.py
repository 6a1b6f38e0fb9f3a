"""langchain-redis: the vector store, the semantic cache and the chat history."""

from langchain_core.messages import AIMessage, HumanMessage
from langchain_core.outputs import Generation
from langchain_redis import RedisChatMessageHistory, RedisSemanticCache, RedisVectorStore
from redis import Redis
from redisvl.query.filter import Tag

from catalog import PRODUCTS, Answers, TermEmbeddings, nearest

STORED = PRODUCTS[:300]
QUESTION = "wool blanket"
DIALOGUE = [HumanMessage("Do you sell lamps?"), AIMessage("Yes."), HumanMessage("A red one?")]


class App:
    def __init__(self, client: Redis, name: str) -> None:
        self.client, self.name = client, name

    def store(self) -> RedisVectorStore:
        return RedisVectorStore(
            TermEmbeddings(),
            index_name=f"{self.name}-store",
            redis_client=self.client,
            metadata_schema=[{"name": "sku", "type": "tag"}, {"name": "color", "type": "tag"}],
        )

    def cache(self) -> RedisSemanticCache:
        name = f"{self.name}-cache"
        return RedisSemanticCache(TermEmbeddings(), name=name, redis_client=self.client)

    def history(self, session: str) -> RedisChatMessageHistory:
        name = f"{self.name}-chat"
        return RedisChatMessageHistory(
            session, key_prefix=f"{name}:", index_name=name, redis_client=self.client
        )

    def load(self) -> None:
        metadata = [{"sku": item.sku, "color": item.color} for item in STORED]
        texts, ids = [item.text for item in STORED], [item.sku for item in STORED]
        self.store().add_texts(texts, metadata, ids=ids)
        self.cache().update("what is the capital of France", "model", [Generation(text="Paris")])
        for message in DIALOGUE:
            self.history("kept").add_message(message)

    def check(self, answers: Answers) -> None:
        store = self.store()

        def skus(text: str, count: int, **options: object) -> list[str]:
            found = store.similarity_search(text, k=count, **options)
            return [document.metadata["sku"] for document in found]

        answers.expect("similarity", skus(QUESTION, 8), nearest(QUESTION, 8, STORED))
        among = [item for item in STORED if item.color == "green"]
        found = skus(QUESTION, 8, filter=Tag("color") == "green")
        answers.expect("similarity with a filter", found, nearest(QUESTION, 8, among))
        ids = store.add_texts(["golden telescope"], [{"sku": "extra"}], ids=["extra"])
        answers.expect("after a write", skus("telescope", 1), ["extra"])
        assert store.delete(ids)
        answers.expect("after a deletion", skus("telescope", 1), nearest("telescope", 1, STORED))

        cache = self.cache()
        hits = cache.lookup("what is the capital of France please", "model") or []
        answers.expect("cache", [hit.text for hit in hits], ["Paris"])
        assert cache.lookup("how deep are oceans", "model") is None

        said = [message.content for message in self.history("kept").messages]
        answers.expect("history", said, [message.content for message in DIALOGUE])
        brief = self.history("brief")
        brief.add_message(DIALOGUE[0])
        assert [message.content for message in brief.messages] == [DIALOGUE[0].content]
        brief.clear()
        assert brief.messages == []
