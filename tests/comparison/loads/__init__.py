"""The loads, by their names in a plan."""

from .crowds import Subscribers, Workers
from .documents import Json, Uploads
from .etcd import Etcd
from .expiring import Cache, Sessions
from .leaderboards import Leaderboards
from .load import Load
from .queue import Queue
from .streams import Streams
from .transfers import Transfers

LOADS: dict[str, type[Load]] = {
    "queue": Queue, "cache": Cache, "sessions": Sessions, "leaderboards": Leaderboards,
    "streams": Streams, "workers": Workers, "subscribers": Subscribers, "json": Json,
    "uploads": Uploads, "etcd": Etcd, "transfers": Transfers,
}
