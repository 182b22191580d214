"""Fills a lab host's kernel tables in bulk, and measures for the scenario busy-site."""

import resource
import select
import signal
import socket
import struct
import sys
import time

SERVERS = [0x0A000015, 0x0A000016, 0x0A000017]
# Clients are in 198.18.0.0/15, the network for benchmarks.
FIRST_CLIENT = 0xC6120001
PORTS_PER_ADDRESS = 20000


def connections(vip, port, count, interface, group, daemon_port):
    """Announces connections to this director's backup daemon: half open and half closed.

    Another tenth expires over five minutes, so that the table changes while it is listed.
    """
    vip, port, count = socket.inet_aton(vip), int(port), int(count)
    layout = struct.Struct("!BBHIHHHHIII4sI")  # struct ip_vs_sync_v4

    def entry(number):
        flags, state = (0x83, 1) if number < count // 2 else (0x183, 4)
        timeout = 3600 if number < count else 1 + number % 300
        host, client_port = divmod(number, PORTS_PER_ADDRESS)
        return layout.pack(0, socket.IPPROTO_TCP, layout.size, flags, state, 1024 + client_port,
                           port, port, 0, timeout, FIRST_CLIENT + host, vip, SERVERS[number % 3])

    sender = socket.socket(type=socket.SOCK_DGRAM)
    sender.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, interface.encode())
    sender.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_TTL, 0)
    for first in range(0, count + count // 10, 40):
        body = b"".join(map(entry, range(first, first + 40)))
        header = struct.pack("!BBHBBH", 0, 1, 8 + len(body), 40, 1, 0)
        sender.sendto(header + body, (group, int(daemon_port)))
        if first % 1000 == 0:
            time.sleep(0.001)


def routes(link, count):
    """Adds host routes in 100.64.0.0/10 to the main table, as a BGP daemon would."""
    index = socket.if_nametoindex(link)
    # RTM_NEWROUTE with NLM_F_CREATE, and an rtmsg for a unicast route of RTPROT_BGP.
    head = struct.pack("IHHII8BI", 44, 24, 0x401, 0, 0, 2, 32, 0, 0, 254, 186, 253, 1, 0)
    head += struct.pack("HHIHH", 8, 4, index, 8, 1)  # RTA_OIF, and the start of RTA_DST
    kernel = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW)
    for first in range(0x64400001, 0x64400001 + int(count), 200):
        kernel.send(b"".join(head + struct.pack("!I", first + number) for number in range(200)))


def sockets(count):
    """Keeps established TCP sockets open, each connected to itself."""
    count = int(count)
    resource.setrlimit(resource.RLIMIT_NOFILE, (count + 64, count + 64))
    for number in range(count):
        host, port = divmod(number, PORTS_PER_ADDRESS)
        address = (f"127.0.1.{1 + host}", 10000 + port)
        peer = socket.socket()
        peer.bind(address)
        peer.connect(address)
        peer.detach()
    print("ready", flush=True)
    signal.pause()


def clients(vip, count):
    """Opens connections that idle until SIGTERM, and then counts the broken ones.

    A connection that its server has closed does not count.
    """
    def echoes(peer, deadline):
        try:
            peer.settimeout(max(deadline - time.monotonic(), 0.05))
            peer.send(b"x")
            return peer.recv(1) == b"x"
        except OSError:
            return False

    def is_closed(peer):
        try:
            return bool(select.select([peer], [], [], 0)[0]) and peer.recv(1) == b""
        except OSError:
            return False

    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    peers = [socket.create_connection((vip, 80), 5) for _ in range(int(count))]
    # The kernel syncs a connection at its third packet.
    assert all(echoes(peer, time.monotonic() + 5) for peer in peers * 2)
    print("ready", flush=True)
    signal.sigwait([signal.SIGTERM])
    deadline = time.monotonic() + 10
    print(f"broken={sum(not is_closed(peer) and not echoes(peer, deadline) for peer in peers)}")


def cpu(seconds, *groups):
    """Prints the CPU time of each group of PIDs in microseconds a second, with exited threads."""
    def spent(group):
        # The clock that clock_getcpuclockid(3) returns.
        return sum(time.clock_gettime_ns(~int(pid) << 3 | 2) for pid in group.split())

    before = [spent(group) for group in groups]
    time.sleep(int(seconds))
    print(*((spent(group) - start) // 1000 // int(seconds) for group, start in zip(groups, before)))


COMMANDS = {command.__name__: command for command in (connections, routes, sockets, clients, cpu)}
COMMANDS[sys.argv[1]](*sys.argv[2:])
