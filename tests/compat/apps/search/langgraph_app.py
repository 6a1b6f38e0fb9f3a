"""langgraph-checkpoint-redis: a graph that waits for approval, and the store with vector search."""

import operator
import uuid
from typing import Annotated, TypedDict

from langgraph.checkpoint.redis import RedisSaver
from langgraph.graph import START, StateGraph
from langgraph.store.redis import RedisStore
from langgraph.types import Command, interrupt
from redis import Redis

from catalog import DIMENSIONS, PRODUCTS, Answers, TermEmbeddings, nearest

STORED = PRODUCTS[:60]
SHOP = ("shop", "products")
QUESTION = "oak chair"


class State(TypedDict):
    log: Annotated[list[str], operator.add]


def thread(name: str) -> dict[str, dict[str, str]]:
    return {"configurable": {"thread_id": name}}


class App:
    def __init__(self, client: Redis, name: str, is_sharded: bool) -> None:
        # The library detects only a cluster client. Behind a gateway to several shards, it needs
        # cluster_mode too, or it puts keys of several slots into one transaction.
        cluster_mode = True if is_sharded else None
        self.saver = RedisSaver(
            redis_client=client,
            checkpoint_prefix=f"{name}-checkpoint",
            checkpoint_write_prefix=f"{name}-write",
        )
        self.saver.cluster_mode = cluster_mode
        self.store = RedisStore(
            client,
            cluster_mode=cluster_mode,
            index={"dims": DIMENSIONS, "embed": TermEmbeddings(), "fields": ["text"]},
            store_prefix=f"{name}-store",
            vector_prefix=f"{name}-vectors",
        )
        graph = StateGraph(State).add_sequence([self.find, self.approve]).add_edge(START, "find")
        self.graph = graph.compile(checkpointer=self.saver, store=self.store)

    def find(self, state: State) -> State:
        return {"log": [self.store.search(SHOP, query=state["log"][-1], limit=1)[0].key]}

    def approve(self, state: State) -> State:
        return {"log": [interrupt(state["log"][-1])]}

    def setup(self) -> None:
        self.saver.setup()
        self.store.setup()

    def load(self) -> None:
        self.setup()
        for item in STORED:
            self.store.put(SHOP, item.sku, {"text": item.text, "color": item.color})
        # By default, two threads save a checkpoint and its writes. If the checkpoint comes second,
        # it clears the flag `has_writes`, and the library then misses the interrupt.
        self.graph.invoke({"log": [QUESTION]}, thread("waiting"), durability="sync")

    def check(self, answers: Answers) -> None:
        self.setup()
        best = nearest(QUESTION, 5, STORED)
        found = self.store.search(SHOP, query=QUESTION, limit=5)
        answers.expect("store search", [item.key for item in found], best)
        answers.expect("store get", self.store.get(SHOP, best[0]).key, best[0])
        self.store.put(SHOP, "extra", {"text": "golden telescope"})
        answers.expect("after a write", self.find({"log": ["telescope"]})["log"], ["extra"])
        self.store.delete(SHOP, "extra")
        expected = nearest("telescope", 1, STORED)
        answers.expect("after a deletion", self.find({"log": ["telescope"]})["log"], expected)

        waiting = self.graph.get_state(thread("waiting"))
        answers.expect("checkpoint", waiting.values["log"], [QUESTION, best[0]])
        answers.expect("interrupts", [one.value for one in waiting.interrupts], [best[0]])
        name = str(uuid.uuid4())
        self.graph.invoke({"log": [QUESTION]}, thread(name), durability="sync")
        done = self.graph.invoke(Command(resume="approved"), thread(name), durability="sync")
        answers.expect("resumed", done["log"], [QUESTION, best[0], "approved"])
        steps = [state.metadata["step"] for state in self.graph.get_state_history(thread(name))]
        answers.expect("history", steps, [2, 1, 0, -1])
        self.saver.delete_thread(name)
        assert list(self.graph.get_state_history(thread(name))) == []
