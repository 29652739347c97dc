"""The archive with the static program, its manual page, and its completions in real shells."""

import glob
import os
import pty
import select
import subprocess
import tempfile

from clients.install import system_package
from clients.results import expect, expect_true

from .build_command import PACKAGES
from .machine import run

BYTES_MAX = 20_000_000
TIMEOUT = 10.0
# Messages of the program name the first one, and docs/monitoring.md describes the others.
DOCUMENTATION = ("docs/operations.md", "packaging/monitoring/alerts.yml",
                 "packaging/monitoring/grafana-dashboard.json", "quorate.toml", "README.md")


def check_archive(folder: str) -> None:
    [archive] = glob.glob(os.path.join(PACKAGES, "quorate-*-linux.tar.gz"))
    run("tar", "-xzf", archive, "-C", folder, "--strip-components", "1")
    expect("directories for /usr/local", sorted(os.listdir(folder)), ["bin", "share"])
    documentation = os.path.join(folder, "share", "doc", "quorate")
    for name in (*DOCUMENTATION, "THIRD-PARTY-NOTICES"):
        expect_true(name, os.path.isfile(os.path.join(documentation, name)))
    program = os.path.join(folder, "bin", "quorate")
    size = os.path.getsize(program)
    expect_true(f"its {size:,} bytes are fewer than {BYTES_MAX:,}", size < BYTES_MAX)
    headers = run("readelf", "--program-headers", "--dynamic", program)
    expect_true("it needs no interpreter and no libraries",
                "INTERP" not in headers and "(NEEDED)" not in headers)
    # Nothing else is in this root directory.
    run("chroot", os.path.dirname(program), "/quorate", "version")
    check_host_names(program)
    share = os.path.join(folder, "share")
    check_completions(share, folder)
    check_manual_page(share + "/man/man1/quorate.1.gz")


def check_host_names(program: str) -> None:
    """It loads no module of glibc, and asks getent instead. The test has no network."""
    script = """
        echo '__attribute__((constructor)) void crash(void) { __builtin_trap(); }' > module.c
        cc -shared -o libnss_crash.so.2 module.c
        printf '#!/bin/sh\\n[ $3 = other ] && echo 127.0.0.3 STREAM' > getent && chmod +x getent
        echo 'hosts: crash files' > nsswitch.conf && mount --bind nsswitch.conf /etc/nsswitch.conf
        echo '127.0.0.2 listed' > hosts && mount --bind hosts /etc/hosts
        LD_LIBRARY_PATH=$PWD PATH=$PWD "$0" cli --connect "tcp:$1:1" ping || true
    """
    for host, error in (("listed", "unreachable"), ("other", "unreachable"), ("none", "lookup")):
        with tempfile.TemporaryDirectory() as folder:
            text = run("unshare", "--mount", "--net", "sh", "-ec", script, program, host,
                       cwd=folder)
        expect_true(f"{host}: {text}", error in text)


def check_completions(share: str, folder: str) -> None:
    """fish and zsh complete a flag. A test of `cargo test` does the same with bash."""
    for shell in ("fish", "zsh"):
        system_package(shell, shell)
    start, flag = "quorate serve --election-t", "--election-timeout"
    script = "source %s/fish/vendor_completions.d/quorate.fish; complete -C '%s'" % (share, start)
    expect("fish", run("fish", "--no-config", "-c", script).split()[0], flag)
    load = "fpath=(%s/zsh/vendor-completions $fpath); autoload -U compinit; compinit -u -d %s/dump"
    expect_true("zsh", flag in press_tab(load % (share, folder), start))


def press_tab(setup: str, line: str) -> str:
    """What an interactive zsh shows when it completes a line. Its completions need a terminal."""
    controller, terminal = pty.openpty()
    shell = subprocess.Popen(["zsh", "--no-rcs", "--interactive"], stdin=terminal, stdout=terminal,
                             stderr=terminal, env=dict(os.environ, TERM="dumb"),
                             start_new_session=True)
    os.close(terminal)
    os.write(controller, ("%s; echo load''ed\n" % setup).encode())
    text = ""
    while not text.endswith("timeout ") and select.select([controller], [], [], TIMEOUT)[0]:
        text += os.read(controller, 4096).decode("utf-8", "replace")
        if "loaded" in text:
            os.write(controller, (line + "\t").encode())
            text = ""
    shell.kill()
    shell.wait()
    os.close(controller)
    return text


def check_manual_page(page: str) -> None:
    system_package("mandoc", "mandoc")
    warnings = run("sh", "-c", "mandoc -T lint -W warning %s || true" % page).splitlines()
    # A page that is generated has no date of its own.
    expect("warnings", [line for line in warnings if "missing date" not in line], [])
