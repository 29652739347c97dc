"""Uses a library that needs JSON and search: `check.py NAME URL`.

In the middle it prints a line, and waits for one. Meanwhile the caller kills the leader.
"""

import operator
import sys
import zlib
from typing import Annotated, Any, TypedDict

NAME, URL = sys.argv[1:]
DIMENSIONS = 32


def fail_over() -> None:
    print("kill the leader", flush=True)
    input()


def expect(found: object, expected: object) -> None:
    assert found == expected, f"{found!r} instead of {expected!r}"


def embed(text: str) -> list[float]:
    """Stands in for a model: texts with the same words are near each other."""
    places = [zlib.crc32(word.encode()) % DIMENSIONS for word in text.lower().split()]
    return [float(places.count(place)) for place in range(DIMENSIONS)]


class State(TypedDict):
    said: Annotated[list[str], operator.add]


def converse(saver_class: Any) -> None:
    from langgraph.graph import START, StateGraph  # noqa: PLC0415

    builder = StateGraph(State)
    builder.add_node("count", lambda state: {"said": [str(len(state["said"]))]})
    builder.add_edge(START, "count")
    thread = {"configurable": {"thread_id": "user-1.a"}}
    long = "x" * 3_000_000

    with saver_class.from_conn_string(URL) as saver:
        saver.setup()
        graph = builder.compile(checkpointer=saver)
        graph.invoke({"said": ["a"]}, thread)
        fail_over()
        expect(graph.invoke({"said": [long]}, thread)["said"] == ["a", "1", long, "3"], True)
        expect(len(next(iter(saver.list(thread))).checkpoint["channel_values"]["said"]), 4)
        saver.delete_thread("user-1.a")
        expect(saver.get_tuple(thread), None)


def checkpointer() -> None:
    from langgraph.checkpoint.redis import RedisSaver  # noqa: PLC0415

    converse(RedisSaver)


def shallow_checkpointer() -> None:
    from langgraph.checkpoint.redis import ShallowRedisSaver  # noqa: PLC0415

    converse(ShallowRedisSaver)


def store() -> None:
    from langgraph.store.redis import RedisStore  # noqa: PLC0415

    index = {"dims": DIMENSIONS, "embed": lambda texts: [*map(embed, texts)], "fields": ["text"]}
    with RedisStore.from_conn_string(URL, index=index) as memories:
        memories.setup()
        memories.put(("users", "u1"), "food", {"text": "likes green tea"})
        memories.put(("users", "u2"), "food", {"text": "likes black coffee"})
        fail_over()
        memories.put(("users", "u1"), "pet", {"text": "has a cat"})
        expect(memories.get(("users", "u1"), "food").value, {"text": "likes green tea"})
        expect([it.key for it in memories.search(("users", "u1"), query="a cat")], ["pet", "food"])
        expect(memories.list_namespaces(prefix=("users",)), [("users", "u1"), ("users", "u2")])


def redisvl() -> None:
    from redisvl.extensions.cache.llm import SemanticCache  # noqa: PLC0415
    from redisvl.extensions.message_history import SemanticMessageHistory  # noqa: PLC0415
    from redisvl.utils.vectorize import CustomVectorizer  # noqa: PLC0415

    options = {"redis_url": URL, "vectorizer": CustomVectorizer(embed), "distance_threshold": 0.3}
    cache = SemanticCache("cache", ttl=600, **options)
    history = SemanticMessageHistory("history", **options)
    cache.store("what is the capital of France", "Paris")
    history.add_message({"role": "user", "content": "my cat is black"})
    fail_over()
    history.add_message({"role": "user", "content": "rain falls today"})
    expect([hit["response"] for hit in cache.check("the capital of France is")], ["Paris"])
    expect(SemanticCache("cache", **options).check("something else"), [])
    expect(history.get_relevant("my black cat", as_text=True), ["my cat is black"])
    expect(history.get_recent(as_text=True), ["my cat is black", "rain falls today"])
    cache.delete()


def langchain() -> None:
    from langchain_core.embeddings import DeterministicFakeEmbedding  # noqa: PLC0415
    from langchain_redis import RedisChatMessageHistory, RedisVectorStore  # noqa: PLC0415
    from redisvl.query.filter import Tag  # noqa: PLC0415

    vectors = RedisVectorStore(DeterministicFakeEmbedding(size=DIMENSIONS), redis_url=URL,
                               metadata_schema=[{"name": "kind", "type": "tag"}])
    history = RedisChatMessageHistory("session-1", redis_url=URL)
    vectors.add_texts(["cat", "oak"], [{"kind": "animal"}, {"kind": "tree"}])
    history.add_user_message("hello")
    fail_over()
    history.add_ai_message("hi")
    expect(vectors.similarity_search("oak", k=1)[0].page_content, "oak")
    animals = vectors.similarity_search("oak", filter=Tag("kind") == "animal")
    expect([it.page_content for it in animals], ["cat"])
    expect([it.content for it in history.messages], ["hello", "hi"])


def redis_om() -> None:
    import redis  # noqa: PLC0415
    from redis_om import Field, HashModel, JsonModel, Migrator  # noqa: PLC0415

    class Book(JsonModel, index=True):  # type: ignore[misc, call-arg]
        title: str = Field(index=True, full_text_search=True)
        year: int = Field(index=True, sortable=True)

        class Meta:
            database = redis.Redis.from_url(URL, decode_responses=True)

    class Shelf(HashModel, index=True):  # type: ignore[misc, call-arg]
        room: str = Field(index=True)

        class Meta:
            database = redis.Redis.from_url(URL, decode_responses=True)

    Migrator().run()
    Book(title="Old memories", year=1990).save()
    Shelf(room="north-1").save()
    fail_over()
    Book(title="A new memory", year=2020).save()
    expect([it.year for it in Book.find(Book.title % "memory").sort_by("-year")], [2020, 1990])
    expect(Book.find((Book.year < 2000) | (Book.title == "none")).count(), 1)
    expect(Shelf.find(Shelf.room == "north-1").first().room, "north-1")


def redis_py() -> None:
    import redis  # noqa: PLC0415
    from redis.commands.search.field import NumericField  # noqa: PLC0415
    from redis.commands.search.index_definition import IndexDefinition, IndexType  # noqa: PLC0415

    client = redis.Redis.from_url(URL, decode_responses=True)
    definition = IndexDefinition(prefix=["user:"], index_type=IndexType.JSON)
    client.ft("users").create_index([NumericField("$.age", as_name="age")], definition=definition)
    client.json().set("user:1", "$", {"age": 30})
    fail_over()
    client.json().numincrby("user:1", "$.age", 1)
    expect([it.json for it in client.ft("users").search("@age:[31 31]").docs], ['{"age":31}'])
    expect(int(client.ft("users").info()["num_docs"]), 1)
    client.ft("users").dropindex()


globals()[NAME]()
