"""Calls every read-only operation with the generated client, and prints "yes|no TEXT" for each.

The working directory has the client, the document, an identity, a cluster file and the relay.
"""

import importlib
import json
import ssl
from pathlib import Path

from lvs_client import Client, models

context = ssl.create_default_context(cafile="reader.pem")
context.load_cert_chain("reader.pem")


def name_the_node(request):
    request.extensions["sni_hostname"] = "node.lvs-agent"


client = Client(
    base_url=f"https://{Path('relay/address').read_text()}",
    verify_ssl=context,
    timeout=120,
    raise_on_unexpected_status=True,
    httpx_args={"event_hooks": {"request": [name_the_node]}, "trust_env": False},
)

# Required arguments, and optional ones that add types to the response.
ARGUMENTS = {
    "post_plan": {
        "body": models.PlanRequest(file_name="c.toml", text=Path("cluster.toml").read_text())
    },
    "get_diff": {"from_": 0, "to": 1},
    "get_history": {"changes": True},
    "get_ipvs_state": {"connections": True},
    "get_next_holder": {"group": "web"},
    "get_rollout": {"revision": 1},
}


def plain(parsed):
    """Turns the client's models back into JSON."""
    if isinstance(parsed, list):
        return [plain(item) for item in parsed]
    return parsed.to_dict() if hasattr(parsed, "to_dict") else parsed


def call(operation):
    name = operation["operationId"]
    module = importlib.import_module(f"lvs_client.api.{operation['tags'][0]}.{name}")
    response = module.sync_detailed(client=client, **ARGUMENTS.get(name, {}))
    text = response.content.decode()
    assert response.status_code == 200, text
    sent = json.loads(text) if "json" in response.headers["content-type"] else text
    assert plain(response.parsed) == sent, f"parsed as {response.parsed!r}"


for methods in json.loads(Path("openapi.json").read_text())["paths"].values():
    for operation in methods.values():
        if operation["x-access"] == "read-only":
            try:
                call(operation)
                print("yes", operation["operationId"])
            except Exception as error:
                print("no", operation["operationId"], repr(error)[:500])
