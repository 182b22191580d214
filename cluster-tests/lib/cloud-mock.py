"""The parts of the EC2 and Hetzner Cloud APIs that examples/clouds uses.

Usage: cloud-mock.py ADDRESS PORT DIRECTORY

DIRECTORY gets a file per address with its owner, and `requests`. While `API.fault` has "denied",
"gateway", "hang" or "action", that API fails. `API.delay` has the seconds that a move takes.
"""

import glob
import json
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl

DIRECTORY = Path(sys.argv[3])
TOKEN, ACCESS_KEY = "dummy-hetzner-token", "DUMMYACCESSKEY"
actions = []


def read(name):
    path = DIRECTORY / name
    return path.read_text().strip() if path.exists() else ""


def write(name, text):
    (DIRECTORY / name).write_text(f"{text}\n")


def later(api, work):
    threading.Timer(float(read(f"{api}.delay") or 0), work).start()


def look_for_secrets():
    """Runs while the client waits, so its command line is there to be read."""
    for path in glob.glob("/proc/[0-9]*/cmdline"):
        try:
            line = Path(path).read_text(errors="replace")
        except OSError:
            continue
        if TOKEN in line or "dummy-aws-secret" in line:
            write("leaked", line)


def hetzner(path, body, authorization, fault):
    def error(status, code):
        return status, json.dumps({"error": {"code": code, "message": "from the mock"}})

    if fault == "denied" or authorization != f"Bearer {TOKEN}":
        return error(401, "unauthorized")
    if path.startswith("/v1/actions/"):
        return 200, json.dumps({"action": actions[int(path.rsplit("/", 1)[1]) - 1]})
    if path == "/v1/floating_ips/7654321":
        return 200, json.dumps({"floating_ip": {"server": int(read("floating") or 0)}})
    if path != "/v1/floating_ips/7654321/actions/assign":
        return error(404, "not_found")
    if any(action["status"] == "running" for action in actions):
        return error(423, "locked")
    server = json.loads(body)["server"]
    if read("floating") == str(server):
        return error(422, "floating_ip_assigned")
    action = {"id": len(actions) + 1, "status": "running", "error": None}
    actions.append(action)

    def finish():
        if fault == "action":
            action.update(status="error", error={"code": "action_failed", "message": "from the mock"})
        else:
            write("floating", server)
            write("floating.owners", f"{read('floating.owners')} {server}")
            action.update(status="success")

    later("hetzner", finish)
    return 201, json.dumps({"action": action})


def ec2(body, authorization, fault):
    query = dict(parse_qsl(body))
    action, interface = query["Action"], query.get("NetworkInterfaceId")

    def error(status, code):
        details = f"<Code>{code}</Code><Message>from the mock</Message>"
        return status, f"<Response><Errors><Error>{details}</Error></Errors></Response>"

    def result(xml):
        return 200, f"<{action}Response>{xml}</{action}Response>"

    if fault == "denied" or f"Credential={ACCESS_KEY}/" not in authorization:
        return error(403, "UnauthorizedOperation")
    if action == "AssociateAddress":
        private = query.get("PrivateIpAddress")
        if private and read("private") != interface:
            return error(400, "InvalidParameterValue")
        if read(query["AllocationId"]) and query.get("AllowReassociation") != "true":
            return error(400, "Resource.AlreadyAssociated")
        write(query["AllocationId"], f"{interface} {private or 'primary'}")
        return result("<associationId>eipassoc-1</associationId>")
    if action == "AssignPrivateIpAddresses":
        if read("private") and query.get("AllowReassignment") != "true":
            return error(400, "InvalidParameterValue")
        later("ec2", lambda: write("private", interface))
        return result(f"<networkInterfaceId>{interface}</networkInterfaceId>")
    if action == "DescribeNetworkInterfaces":
        has_it = read("private") == query["NetworkInterfaceId.1"]
        addresses = ["10.0.0.1", "10.0.0.100"] if has_it else ["10.0.0.1"]
        items = "".join(f"<item><privateIpAddress>{it}</privateIpAddress></item>" for it in addresses)
        item = f"<item><privateIpAddressesSet>{items}</privateIpAddressesSet></item>"
        return result(f"<networkInterfaceSet>{item}</networkInterfaceSet>")
    return error(400, "InvalidAction")


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        authorization = self.headers.get("Authorization", "")
        api = "hetzner" if self.path.startswith("/v1/") else "ec2"
        fault = read(f"{api}.fault")
        look_for_secrets()
        if fault == "hang":
            time.sleep(60)
            return
        if fault == "gateway":
            status, text = 502, "<html>Bad Gateway</html>"
        elif api == "hetzner":
            status, text = hetzner(self.path, body, authorization, fault)
        else:
            status, text = ec2(body, authorization, fault)
        with (DIRECTORY / "requests").open("a") as log:
            print(self.client_address[0], api, status, self.path, body, file=log)
        self.send_response(status)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())

    do_GET = do_POST

    def log_message(self, *_):
        pass


class Server(ThreadingHTTPServer):
    def server_bind(self):
        """Skips the base class's name lookup."""
        self.socket.bind(self.server_address)


server = Server((sys.argv[1], int(sys.argv[2])), Handler)
write("requests", "")
server.serve_forever()
