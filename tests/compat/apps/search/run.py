"""Runs redisvl, langchain-redis and langgraph-checkpoint-redis at REDIS_URL. See ../README.md."""

import argparse
import json
import os
import select
import sys
import warnings

# The libraries must reach nothing but the server.
for variable in ("LANGSMITH_TRACING", "LANGSMITH_TRACING_V2", "LANGCHAIN_TRACING_V2"):
    os.environ[variable] = "false"
os.environ["HF_HUB_OFFLINE"] = "1"

warnings.filterwarnings("ignore", ".*experimental")

from redis import Redis, RedisCluster

import langchain_app
import langgraph_app
import redisvl_app
from catalog import Answers

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("action", choices=["load", "check", "watch"])
parser.add_argument("--cluster", action="store_true", help="use a cluster client")
parser.add_argument("--sharded", action="store_true", help="the URL is a gateway to several shards")
parser.add_argument("--only", choices=["redisvl", "langchain", "langgraph"])
options = parser.parse_args()

# With RESP3, which is redis-py's default, the chat history cannot read FT.INFO, even from Redis.
client = (RedisCluster if options.cluster else Redis).from_url(os.environ["REDIS_URL"], protocol=2)
kind = "cluster" if options.cluster else "plain"
apps = {
    "redisvl": redisvl_app.App(client, f"{kind}-redisvl"),
    "langgraph": langgraph_app.App(client, f"{kind}-langgraph", options.sharded),
}
# Its vector store refuses a cluster client.
if not options.cluster:
    apps["langchain"] = langchain_app.App(client, f"{kind}-langchain")
if options.only:
    apps = {options.only: apps[options.only]}


def check() -> dict[str, Answers]:
    answers = {name: Answers() for name in apps}
    for name, app in apps.items():
        app.check(answers[name])
    return answers


if options.action == "load":
    for app in apps.values():
        app.load()
print(json.dumps(check()), flush=True)
if options.action == "watch":
    rounds = 0
    while not select.select([sys.stdin], [], [], 1)[0]:
        check()
        rounds += 1
    print(rounds)
