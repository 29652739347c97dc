"""Sorted sets with the same players, which are updated, ranked, united and sorted."""

from collections.abc import Sequence

from ..client import failed
from ..connections import Command
from ..outcome import Harm
from ..plan import NOMINAL_MEMORY, Way
from .load import Load, chunks

# With about 100 bytes for a score, the boards have at most a tenth of the memory.
MEMORY_PER_SCORE = 1000


class Leaderboards(Load):
    def fill(self) -> None:
        scores_max = (self.plan.memory or NOMINAL_MEMORY) // MEMORY_PER_SCORE
        self.items = range(min(self.drawn["players"], scores_max // self.drawn["boards"]))
        # The confirmed scores. They only increase.
        self._boards: dict[str, dict[int, int]] = {
            f"board:{number}": {} for number in range(self.drawn["boards"])}
        for board in self._boards:
            for players in chunks(self.items, 2000):
                self._score(board, players, 0, Way.PIPELINE)

    def work(self, turn: int) -> None:
        for board in self._boards:
            self._score(board, self.part(turn)[:self.drawn["batch"]], turn + 1, self.drawn.way)
        tops: list[Command] = [["ZREVRANGE", board, 0, self.drawn["batch"] - 1, "WITHSCORES"]
                               for board in self._boards]
        self.client.batch("rank", tops, self.drawn.way)
        total = self.client.ask("unite", "ZUNIONSTORE", "total", len(self._boards), *self._boards)
        if not failed(total):
            self.count(Harm.LOST, "players", max(map(len, self._boards.values())) - total)
        self.client.ask("sort", "SORT", "board:0", "LIMIT", 0, 3, "ALPHA")

    def check(self) -> None:
        for board, scores in self._boards.items():
            for players in chunks(list(scores), 2000):
                found = self.client.ask("check", "ZMSCORE", board, *map(_name, players))
                if not failed(found):
                    self.count(Harm.LOST, "scores", sum(
                        score is None or float(score) < scores[player]
                        for player, score in zip(players, found)))

    def _score(self, board: str, players: Sequence[int], bonus: int, way: Way) -> None:
        scores = {player: player * 7919 % 10_000 + bonus for player in players}
        words = [word for each, score in scores.items() for word in (b"%d" % score, _name(each))]
        if not failed(self.client.batch("score", [["ZADD", board, *words]], way)[0]):
            self._boards[board].update(scores)


def _name(player: int) -> bytes:
    return b"player:%d" % player
