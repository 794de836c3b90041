"""Calls the node at the URL in its argument, with the client that openapi-python-client has written."""

import sys

sys.path.insert(0, "rlstore-client")

from rlstore_client import Client
from rlstore_client.api.policies import policy_put
from rlstore_client.api.takes import take, usage_list
from rlstore_client.models import LimitDocument, PolicyDocument, TakeRequest

client = Client(sys.argv[1])
limit = {"algorithm": "fixed_window", "rate": 5, "per": "month", "keep": 1, "warn_at": ["80%", "100%"]}
policy = policy_put.sync("api", client=client, body=PolicyDocument(limits=[LimitDocument.from_dict(limit)]))
decision = take.sync(client=client, body=TakeRequest(policy="api", key="alice"))

# This client sends the default of every other parameter.
usage = usage_list.sync_detailed(client=client, policy="api", ended_after="2020-01-01")
assert usage.status_code == 200, usage.content

print(policy.limits[0].warn_at, str(decision.allowed).lower(), decision.remaining)
