"""Answers ARP requests on eth0 for some addresses, as the network of a cloud does.

Usage: arp-replies.py MAC ADDRESS...
"""

import socket
import sys

ARP = 0x806
REQUEST, REPLY = b"\0\1", b"\0\2"

mac = bytes.fromhex(sys.argv[1].replace(":", ""))
addresses = [socket.inet_aton(address) for address in sys.argv[2:]]
link = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ARP))
link.bind(("eth0", ARP))
while True:
    frame = link.recv(200)
    sender, target = frame[22:32], frame[38:42]
    is_announcement = sender[6:] == target
    if frame[20:22] == REQUEST and target in addresses and not is_announcement:
        link.send(frame[6:12] + mac + frame[12:20] + REPLY + mac + target + sender)
