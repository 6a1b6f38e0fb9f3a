"""What the sweep stores, and the requests that it sends.

A subject is stored under the key `a`, or as documents with the prefix `a`, until it takes 2 MB. A
request has 500 kB. Both are multiplied by the scale, and what multiplies a reply by its square.
In a request, `#` is the client's number, `;` begins the next command, `~` is a space in an
argument, and `@name` stands for one of `arguments`.
"""

import json
import random
import struct
from dataclasses import dataclass

SUBJECT_BYTES = 2_000_000
REQUEST_BYTES = 500_000


@dataclass(frozen=True)
class Subject:
    # The arguments of `redis.call` that add element `i`, in Lua. `m` is its member of 32 bytes.
    add: str
    # One on each line.
    reads: str
    writes: str
    create: str = ""


EVERY_KEY_READS = "DUMP a\nMEMORY USAGE a SAMPLES 0"
EVERY_KEY_WRITES = "COPY a b#\nRESTORE b# 0 @dump REPLACE"
INDEX = "FT.CREATE i PREFIX 1 a SCHEMA"

SUBJECTS = {
    "string": Subject(
        "'APPEND', 'a', string.rep(m, 4)",
        """GET a
        MGET a a a a a
        GETRANGE a 1 -2
        EVAL return(redis.call('GET',KEYS[1])) 1 a
        ECHO @value""",
        """SET b# @value
        MSET @pairs
        APPEND a @value
        SETRANGE b# @offset x
        SETBIT b# @bit 1
        BITFIELD b# SET u8 @bit 1
        BITOP NOT b# a
        BITOP DIFF b# a a
        SET x @short ; SET y @short ; LCS x y
        GETDEL a
        RESTORE b# 0 @compressed REPLACE
        PFADD b# @members
        COPY a b# ; APPEND b# x
        MULTI ; SET b# @value ; SET c# @value ; EXEC
        EVAL redis.call('SET',KEYS[1],string.rep(ARGV[1],2)) 1 b# @value
        PUBLISH channel @value""",
    ),
    "keys": Subject("'SET', 'a' .. m, i", "KEYS *\nSCAN 0 COUNT 100000000", "DEL @members"),
    "list": Subject(
        "'RPUSH', 'a', m",
        """LRANGE a 0 -1
        SORT_RO a ALPHA
        SORT_RO a BY nosort GET * GET * GET *
        EVAL return(table.getn(redis.call('LRANGE',KEYS[1],0,-1))) 1 a""",
        """RPUSH b# @members
        SORT a ALPHA STORE b#
        LPOP a 100000000
        LMPOP 1 a LEFT COUNT 100000000""",
    ),
    "hash": Subject(
        "'HSET', 'a', m, m",
        """HGETALL a
        HRANDFIELD a 100000000 WITHVALUES
        HRANDFIELD a @negative WITHVALUES
        HSCAN a 0 COUNT 100000000""",
        "HSET b# @pairs\nHSETEX b# EX 1000 FIELDS @fields",
    ),
    "set": Subject(
        "'SADD', 'a', m",
        """SMEMBERS a
        SUNION a a
        SINTER a a
        SDIFF a none
        SUNIONCARD 2 a a
        SRANDMEMBER a @count
        SRANDMEMBER a @negative
        SSCAN a 0 COUNT 100000000
        SORT_RO a ALPHA
        ZUNION 1 a""",
        """SADD b# @members
        SUNIONSTORE b# a
        SINTERSTORE b# a a
        SDIFFSTORE b# a none
        ZUNIONSTORE b# 1 a
        SPOP a @count""",
    ),
    "sorted-set": Subject(
        "'GEOADD', 'a', i % 997 / 1000, i % 991 / 1000, m",
        """ZRANGE a 0 -1 WITHSCORES
        ZUNION 2 a a
        ZINTER 2 a a
        ZDIFF 2 a none
        ZRANDMEMBER a @count WITHSCORES
        ZSCAN a 0 COUNT 100000000
        GEOSEARCH a FROMLONLAT 0 0 BYRADIUS 900 km ASC WITHCOORD""",
        """ZADD b# @scored
        ZUNIONSTORE b# 2 a a
        ZINTERSTORE b# 2 a a
        ZDIFFSTORE b# 2 a none
        ZRANGESTORE b# a 0 -1
        GEOSEARCHSTORE b# a FROMLONLAT 0 0 BYRADIUS 900 km
        ZPOPMIN a 100000000""",
    ),
    "stream": Subject(
        "'XADD', 'a', '*', 'field', m",
        "XRANGE a - +\nXREAD STREAMS a 0\nXINFO STREAM a FULL COUNT 0",
        """XADD b# * @pairs
        XGROUP CREATE a g# 0 MKSTREAM ; XREADGROUP GROUP g# c STREAMS a >""",
    ),
    "json": Subject(
        "'JSON.ARRAPPEND', 'a', '$', '{\"id\":' .. i .. ',\"tags\":[\"' .. m .. '\"]}'",
        """JSON.GET a
        JSON.GET a $..*
        JSON.GET a INDENT @indent
        JSON.MGET a a a $
        JSON.RESP a
        JSON.TYPE a $..*""",
        """JSON.SET b# $ @json
        JSON.SET b# $ @numbers
        JSON.SET a $[*].id @quoted
        JSON.MERGE a $[*] {"more":[1,2,3]}
        JSON.ARRAPPEND a $[*].tags @quoted
        JSON.STRAPPEND a $[*].tags[0] @quoted
        JSON.NUMINCRBY a $..id 1
        JSON.DEL a $..tags""",
        "JSON.SET a $ []",
    ),
    "time-series": Subject(
        "'TS.ADD', 'a', i * 1000, math.random()",
        """TS.RANGE a - + COUNT @many
        TS.REVRANGE a - + COUNT @many
        TS.RANGE a - + COUNT @many AGGREGATION avg 1000 EMPTY
        TS.MRANGE - + COUNT @many FILTER kind=a GROUPBY kind REDUCE sum""",
        "TS.ADD b# 1 1 CHUNK_SIZE 1048576",
        "TS.CREATE a LABELS kind a",
    ),
    "sketches": Subject(
        "'BF.ADD', 'a', m",
        "BF.SCANDUMP a 1\nBF.MEXISTS a @members",
        """DEL b# ; BF.RESERVE b# 0.001 @offset ; BF.MADD b# @members
        DEL b# ; CF.RESERVE b# @offset ; CF.INSERT b# ITEMS @members
        DEL b# ; CMS.INITBYDIM b# @many 10 ; CMS.MERGE b# 1 b#
        DEL b# ; TOPK.RESERVE b# 10 @count 7 0.9 ; TOPK.ADD b# @members
        DEL b# ; TDIGEST.CREATE b# COMPRESSION 10000 ; TDIGEST.MERGE b# 1 b#""",
        "BF.RESERVE a 0.0000001 100000",
    ),
    "array": Subject(
        "'ARSET', 'a', i, m",
        "ARSCAN a 0 100000000\nARGETRANGE a 0 @count\nARLASTITEMS a 100000000",
        "ARSET b# 0 @members",
    ),
    "vectors": Subject(
        "'VADD', 'a', 'FP32', vector(i), m, 'NOQUANT', 'EF', 20",
        "VSIM a FP32 @vector COUNT 1000000 WITHSCORES\nVRANDMEMBER a @negative\nVRANGE a - +",
        "VADD a FP32 @vector b# NOQUANT SETATTR @json",
    ),
    "text-index": Subject(
        "'HSET', 'a' .. i, 'body', 'the row ' .. m .. ' ' .. i, 'tag', i, 'number', i",
        """FT.SEARCH i row LIMIT 0 1000000
        FT.SEARCH i row SORTBY number LIMIT 0 10000 HIGHLIGHT
        FT.SEARCH i 00*
        FT.TAGVALS i tag
        FT.AGGREGATE i * GROUPBY 1 @tag REDUCE COUNT 0
        FT.AGGREGATE i * LOAD * SORTBY 1 @number MAX 1000000
        FT.AGGREGATE i * LOAD * WITHCURSOR COUNT 1000000""",
        """HSET a:# body @text
        HSET a:# tag @tags
        HSET a:# body @repeated
        MULTI ; HSET a:# body @short ; HSET a:# body @text ; EXEC
        EVAL redis.call('HSET',KEYS[1],'body',ARGV[1]) 1 a:# @text
        HSET b# body @text ; RENAME b# a:#
        HSET b:# body @text ; FT.CREATE i# PREFIX 1 b:# SCHEMA body TEXT
        FT.CREATE i# PREFIX 1 a SCHEMA body TEXT""",
        f"{INDEX} body TEXT tag TAG number NUMERIC SORTABLE",
    ),
    "vector-index": Subject(
        "'HSET', 'a' .. i, 'v', vector(i)",
        "FT.SEARCH i *=>[KNN~10000~@v~$v] PARAMS 2 v @vector LIMIT 0 10000 DIALECT 2",
        "FT.CREATE i# PREFIX 1 a SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 512 DISTANCE_METRIC L2",
        f"{INDEX} v VECTOR HNSW 8 TYPE FLOAT32 DIM 512 DISTANCE_METRIC L2 EF_CONSTRUCTION 20",
    ),
}

# Adds the elements from ARGV[1] up to ARGV[2].
SCRIPT = """
local function vector(i) return string.rep(struct.pack('ff', i % 1009, i % 997), 256) end
for i = ARGV[1] + 0, ARGV[2] - 1 do
  local m = string.sub(redis.sha1hex(i), 1, 32)
  redis.call(ADD)
end
return 1"""


def compressed(copies: int) -> bytes:
    """A payload for RESTORE: a string of zeros in LZF, 264 for each copy, without a checksum."""
    packed = b"\x000" + b"\xe0\xff\x00" * copies
    lengths = struct.pack(">BIBI", 0x80, len(packed), 0x80, 1 + 264 * copies)
    return b"\x00\xc3" + lengths + packed + struct.pack("<HQ", 14, 0)


def arguments(scale: int) -> dict[str, list[bytes]]:
    source, size = random.Random(scale), REQUEST_BYTES * scale
    members = [source.randbytes(8).hex().encode() for _ in range(size // 23)]
    rows = [{"id": number, "tags": ["new"]} for number in range(size // 30)]
    texts: dict[str, object] = {
        "count": 30_000 * scale,
        "many": 30_000 * scale**2,
        "negative": -30_000 * scale**2,
        "offset": 10 * size,
        "bit": 80 * size,
        "indent": " " * scale**2,
        "short": "s" * 500 * scale,
        "quoted": json.dumps("q" * 50 * scale),
        "json": json.dumps(rows, separators=(",", ":")),
        "numbers": json.dumps([[1]] * (size // 4), separators=(",", ":")),
        "repeated": "x y " * (size // 4),
    }
    pairs = members[: len(members) // 2 * 2]
    return {name: [str(text).encode()] for name, text in texts.items()} | {
        "value": [source.randbytes(size)],
        "text": [b" ".join(source.randbytes(4).hex().encode() for _ in range(size // 9))],
        "tags": [b",".join(source.randbytes(4).hex().encode() for _ in range(size // 9))],
        "vector": [struct.pack("512f", *range(512))],
        "compressed": [compressed(10 * size // 264)],
        "members": members,
        "pairs": pairs,
        "fields": [b"%d" % (len(pairs) // 2), *pairs],
        "scored": [it for member in members[::2] for it in (b"1", member)],
    }
