"""Containers of Redis, Valkey and quorate take turns on one volume; backup scripts run in them."""

import os
import re
import shutil

from clients.install import NotAvailable
from clients.results import expect, expect_true

from .image import Podman
from .machine import run, wait_for
from .redis_image import APPEND_ONLY, CONTEXT, READS, WRITES, server_program

OURS = "quorate-redis"
# Each writes backup.rdb. `cli` is redis-cli in the container `db`, whose volume is $VOLUME.
BACKUPS = (
    "cli save; podman cp db:/data/dump.rdb backup.rdb",
    """last=$(cli lastsave); sleep 1; cli bgsave
       while [ "$(cli lastsave)" = "$last" ]; do sleep 0.2; done
       cp -p "$VOLUME/dump.rdb" backup.rdb""",
    """cli bgsave
       while cli info persistence | grep -q rdb_bgsave_in_progress:1; do sleep 0.2; done
       cli info persistence | grep -q rdb_last_bgsave_status:ok
       file=$(cli config get dir | tail -1)/$(cli config get dbfilename | tail -1)
       podman exec db gzip -c "$file" | gunzip > backup.rdb""",
    "cli --rdb dump.rdb; podman cp db:/data/dump.rdb backup.rdb",
)
RESTORES = (
    "podman stop db; podman cp backup.rdb db:/data/dump.rdb; podman start db",
    # A file that arrives beside a running node is only kept.
    """cli save; podman cp backup.rdb db:/data/dump.rdb; podman stop db
       mv "$VOLUME/dump.rdb.replaced" "$VOLUME/dump.rdb"; podman start db""",
    """cli shutdown nosave || true; podman wait db
       rm -rf "$VOLUME"/appendonly*; cp backup.rdb "$VOLUME/dump.rdb"; podman start db""",
    """podman stop db; rm -r "${VOLUME:?}"/*; cp backup.rdb "$VOLUME/dump.rdb"; podman start db""",
)


def build_image(podman: Podman, source: str) -> None:
    """Builds our image with a real server and its libraries in place of `redis-server`."""
    context, program = os.path.join(podman.folder, source), server_program(source)
    root = os.path.join(context, "root")
    for path in (program, *re.findall(r"(/\S+) \(0x", run("ldd", program))):
        os.makedirs(os.path.dirname(f"{root}/real{path}"), exist_ok=True)
        shutil.copy(path, f"{root}/real{path}")
        if "/ld-" in path:
            os.makedirs(os.path.dirname(root + path), exist_ok=True)
            shutil.copy(path, root + path)
    libraries = ":".join(folder[len(root):] for folder, _, files in os.walk(root) if files)
    with open(os.path.join(context, "Containerfile"), "w", encoding="utf-8") as file:
        file.write(f"FROM {OURS}\nCOPY root /\nENV LD_LIBRARY_PATH={libraries} "
                   f"PATH=/real{os.path.dirname(program)}:/usr/local/bin:/bin\n")
    if os.path.basename(program) != "redis-server":
        os.symlink(os.path.basename(program), f"{root}/real{os.path.dirname(program)}/redis-server")
    podman.run("podman", "build", "--layers=false", "--tag", source, context)


class Service:
    """The container `db`, whose image changes. It counts its confirmed writes."""

    def __init__(self, podman: Podman, name: str, options: tuple[str, ...]):
        self.podman, self.options, self.writes = podman, options, 0
        self.volume = os.path.join(podman.folder, f"volume-{name}-{len(options)}")
        os.mkdir(self.volume)

    def shell(self, script: str) -> str:
        start = f'VOLUME={self.volume}; cli() {{ podman exec db redis-cli -e "$@"; }}\n'
        return self.podman.run("sh", "-ec", start + script)

    def create(self, image: str, *flags: str) -> None:
        self.podman.run("podman", "run", "--replace", "--name", "db", "--network", "none",
                        "--stop-timeout", "60", "--volume", f"{self.volume}:/data", *flags, image,
                        "redis-server", *self.options)

    def ask(self, *commands: str) -> list[str]:
        script = "; ".join(f"redis-cli -e {command}" for command in commands)
        return self.podman.run("podman", "exec", "db", "sh", "-ec", script).splitlines()

    def start(self, image: str) -> None:
        self.create(image, "--detach")
        info = wait_for(lambda: self.shell("cli dbsize; cli info server"))
        expect(f"{image} is quorate", "quorate_version" in info, image == OURS)

    def check_and_write(self) -> None:
        self.writes += 1
        expect(self.volume, self.ask(*READS, "incr writes"), [*READS.values(), str(self.writes)])

    def take_turn(self, image: str, end: str = "stop") -> None:
        self.start(image)
        self.check_and_write()
        code = self.shell(f"podman {end} db > /dev/null; podman wait db")
        expect(f"the exit code of {image}", code, "0" if end == "stop" else "137")

    def check_refusal(self, image: str, part: str) -> None:
        self.create(image, "--detach")
        output = self.shell("timeout 60 podman wait db; podman logs db 2>&1")
        expect_true(output, output.startswith("1\n") and part in output)


def check_turns(service: Service, image: str) -> None:
    service.start(image)
    # Redis 7.0 has no fields that expire, and the others have different formats for them.
    service.ask(*WRITES, "ping" if image == "debian" else "hexpire user 90000 fields 1 name")
    service.shell("podman stop db")
    service.take_turn(OURS)
    service.take_turn(image, "kill" if service.options else "stop")
    service.take_turn(OURS, "kill")
    if service.options:
        service.check_refusal(image, "REDIS_SAVE_ONLY=yes")
    else:
        service.start(image)
        service.shell("podman stop db")
        service.check_refusal(OURS, "its last writes would be lost")
        service.shell('mv "$VOLUME/dump.rdb" "$VOLUME/outdated.rdb"')
    service.create(OURS, "--env", "REDIS_SAVE_ONLY=yes")
    service.take_turn(image)
    service.take_turn(OURS)


def check_scripts(service: Service) -> None:
    service.start(OURS)
    service.ask(*WRITES)
    for backup, restore in zip(BACKUPS, RESTORES):
        # With appendonly, a copy of the last save does not replace later writes, as in Redis.
        save = "cli save" if service.options and "nosave" in restore else ""
        service.shell(f"rm -f backup.rdb\n{backup}\ncli flushall\n{save}\n{restore}")
        wait_for(lambda: service.shell("cli dbsize"))
        service.check_and_write()


def check_swaps(folder: str) -> None:
    if not os.path.exists(CONTEXT):
        raise NotAvailable("the image was not built (apt-get install busybox-static bash-static)")
    with Podman(folder) as podman:
        podman.run("podman", "build", "--layers=false", "--tag", OURS, CONTEXT)
        for options in ((), APPEND_ONLY):
            check_scripts(Service(podman, "scripts", options))
        for source in ("debian", "redis-server", "valkey-server"):
            build_image(podman, source)
            for options in ((), APPEND_ONLY):
                check_turns(Service(podman, source, options), source)
