"""api-client.py ADDRESS PORT: calls a Kubernetes API ten times a second, until SIGTERM.

Each request has a new connection, and fails if a step takes 0.9 s, so that a repeated SYN hides no
fault. Prints a line for each: its start in Unix milliseconds, and "ok" or the error.
"""

import itertools
import signal
import socket
import ssl
import sys
import time
from concurrent.futures import ThreadPoolExecutor

TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
TLS.check_hostname = False
TLS.verify_mode = ssl.CERT_NONE


def request():
    started = time.time()
    try:
        with socket.create_connection((sys.argv[1], int(sys.argv[2])), timeout=0.9) as plain:
            with TLS.wrap_socket(plain) as stream:
                stream.sendall(b"GET /version HTTP/1.0\r\n\r\n")
                response = stream.makefile("rb").read()
        result = "ok" if b"gitVersion" in response else "HTTP" + response[9:12].decode("latin-1")
    except OSError as error:
        result = type(error).__name__
    sys.stdout.write(f"{int(started * 1000)} {result}\n")
    sys.stdout.flush()


signal.signal(signal.SIGTERM, lambda *_: sys.exit())
pool = ThreadPoolExecutor(max_workers=30)
first = time.monotonic()
for count in itertools.count(1):
    pool.submit(request)
    time.sleep(max(0, first + count / 10 - time.monotonic()))
