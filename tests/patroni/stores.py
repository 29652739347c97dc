"""The key-value stores that Patroni can use: quorate, and etcd for a comparison."""

from typing import Callable, List

from developer import build

from .configuration import ETCD_PORT

PEER_PORT = 16379
# The command that starts a node, from its number, the addresses of all machines, and the folder of
# its machine.
Store = Callable[[int, List[str], str], List[str]]


def quorate(number: int, addresses: List[str], folder: str) -> List[str]:
    peers = ["%d=tcp:%s:%d" % (place + 1, address, PEER_PORT)
             for place, address in enumerate(addresses)]
    return [build.BINARY, "serve", "--id", str(number), "--data", folder + "/quorate",
            "--client", "unix:%s/client" % folder, "--peers", ",".join(peers), "--auto-membership",
            "--etcd", "tcp:%s:%d" % (addresses[number - 1], ETCD_PORT),
            "--password-file", folder + "/password", "--peer-secret-file", folder + "/peer-secret"]


def etcd(number: int, addresses: List[str], folder: str) -> List[str]:
    """With default settings, except for the addresses."""
    peers = ["http://%s:%d" % (address, PEER_PORT) for address in addresses]
    peer, client = peers[number - 1], "http://%s:%d" % (addresses[number - 1], ETCD_PORT)
    members = ["%d=%s" % (place + 1, address) for place, address in enumerate(peers)]
    return ["etcd", "--name", str(number), "--data-dir", folder + "/etcd",
            "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
            "--listen-client-urls", client, "--advertise-client-urls", client,
            "--initial-cluster", ",".join(members)]
