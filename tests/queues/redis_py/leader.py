"""A connection of redis-py: to the leader in Sentinel mode, or to a node that forwards commands."""

import time
from typing import Any, Callable, List, Tuple

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry
from redis.sentinel import MasterNotFoundError, Sentinel

SENTINEL_TIMEOUT = 1.0
# Longer than quorate needs to reply UNCERTAIN.
REPLY_TIMEOUT = 5.0
PAUSE = 0.05
# Without the WAIT, a replica can report its sync a second late. The timeouts are in milliseconds.
WAIT_FOR_DISKS = [("WAIT", 1, 1000), ("WAITAOF", 1, 1, 1000)]


class NotExecuted(Exception):
    """There was no connection to a leader, so the command was certainly not executed."""


class Uncertain(Exception):
    """The command may or may not have been executed."""


class Leader:
    """Sends commands to the leader. redis-py must not repeat them, because a repeated command
    could take effect twice. With a single address, that is a node, and no Sentinel. `record` gets
    each error of a command. With `waits_for_disks`, a command has succeeded only when it is on the
    disks of the primary and of a replica.
    """

    def __init__(self, sentinels: List[Tuple[str, int]], name: str, waits_for_disks: bool,
                 record: Callable[[str], None]):
        self._record = record
        self._waits_for_disks = waits_for_disks
        retry = Retry(NoBackoff(), 0)
        self._is_direct = len(sentinels) == 1
        if self._is_direct:
            self._client = redis.Redis(*sentinels[0], socket_timeout=REPLY_TIMEOUT, retry=retry)
            return
        self._sentinels = Sentinel(sentinels, sentinel_kwargs={
            "socket_timeout": SENTINEL_TIMEOUT, "socket_connect_timeout": SENTINEL_TIMEOUT,
            "retry": retry})
        self._client = self._sentinels.master_for(
            name, socket_timeout=REPLY_TIMEOUT, socket_connect_timeout=SENTINEL_TIMEOUT,
            retry=retry)

    def reconnect(self) -> None:
        """Opens a new connection. Waits until the Sentinels name a server that is the leader."""
        while True:
            self._client.connection_pool.disconnect()
            try:
                if self._client.execute_command("ROLE")[0] == b"master" or self._is_direct:
                    return
            except redis.RedisError:
                pass
            self._prefer_next_sentinel()
            time.sleep(PAUSE)

    def _prefer_next_sentinel(self) -> None:
        """redis-py always asks the Sentinel that replied last. If that one is cut off together with
        the old leader, it never learns of the new one.
        """
        if not self._is_direct:
            self._sentinels.sentinels.append(self._sentinels.sentinels.pop(0))

    def call(self, *words: Any) -> Any:
        """Returns the reply to a command. After an exception, call `reconnect`.

        An error reply means that nothing was done, except for UNCERTAIN. Then the command is
        repeated, at the leader that the next Sentinel names.
        """
        while True:
            try:
                return self._execute(words)
            except (redis.ResponseError, redis.BusyLoadingError) as error:
                self._record(str(error))
                self._prefer_next_sentinel()
                if str(error).startswith("UNCERTAIN"):
                    raise Uncertain(str(error)) from error
                time.sleep(PAUSE)
                if not self._is_direct:
                    self.reconnect()
            except redis.RedisError as error:
                self._record(str(error))
                if was_not_executed(error):
                    raise NotExecuted(str(error)) from error
                raise Uncertain("%s: %s" % (type(error).__name__, error)) from error

    def _execute(self, words: Tuple[Any, ...]) -> Any:
        if not self._waits_for_disks:
            return self._client.execute_command(*words)
        # WAITAOF concerns the writes of its connection, and a pipeline has only one.
        pipeline = self._client.pipeline(transaction=False)
        for command in (words, *WAIT_FOR_DISKS):
            pipeline.execute_command(*command)
        reply, _, disks = pipeline.execute(raise_on_error=False)
        if isinstance(reply, Exception):
            raise reply
        if isinstance(disks, Exception) or min(disks) < 1:
            raise redis.ResponseError("UNCERTAIN WAITAOF replied %s" % disks)
        return reply


def was_not_executed(error: redis.RedisError) -> bool:
    """Whether redis-py could not connect, or the server was a replica (READONLY)."""
    return isinstance(error, MasterNotFoundError) or isinstance(
        error.__context__, (ConnectionRefusedError, redis.ReadOnlyError))
