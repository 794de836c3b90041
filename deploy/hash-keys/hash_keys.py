"""Moves a policy's overrides, credits and usage from raw keys to their hashes. README.md has the steps.

`copy` bans all keys, reads their state once, and saves the requests of all steps in a file. A repeated step only
sends what is left in that file, so it never computes anything from half-moved data.
"""

import argparse
import hashlib
import ipaddress
import json
import os
import re
import ssl
import sys
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from pathlib import Path
from typing import Any

Json = dict[str, Any]
Phase = list[Json]  # requests that are safe to repeat until the next phase begins

FREEZE = {"key": "*", "action": "ban", "reason": "moving to hashed keys"}
BATCH = 1000  # overrides or rows per request
MAX_ROWS = 100_000  # of a usage listing
ENDPOINT = os.environ.get("RLSTORE_ENDPOINTS", "").split(",")[0].strip().rstrip("/")
TLS = ssl.create_default_context(cafile=os.environ.get("RLSTORE_TLS_CA") or None)


def send(method: str, path: str, body: Json | None = None, may_be_absent: bool = False, **query: object) -> Json:
    url = ENDPOINT + path + ("?" + urllib.parse.urlencode(query) if query else "")
    headers = {"Content-Type": "application/json"}
    if token := os.environ.get("RLSTORE_TOKEN"):
        headers["Authorization"] = "Bearer " + token
    request = urllib.request.Request(url, json.dumps(body).encode() if body else None, headers, method=method)
    try:
        with urllib.request.urlopen(request, timeout=60, context=TLS) as response:
            answer: Json = json.load(response)
    except OSError as error:
        if may_be_absent and isinstance(error, urllib.error.HTTPError) and error.code == 404:
            return {}
        detail = error.read().decode() if isinstance(error, urllib.error.HTTPError) else error
        sys.exit(f"{method} {path} failed, so repeat this step: {detail}")
    if problem := answer.get("errors") or answer.get("incomplete"):
        sys.exit(f"{method} {path} was incomplete, so repeat this step: {problem}")
    return answer


def hash_of(key: str) -> str:
    key = re.sub(r"(?i)^(bearer|basic)[ \t]+", lambda scheme: scheme[1].capitalize() + " ", key)
    return hashlib.sha256(key.encode()).hexdigest()[:32]


def names_addresses(key: str) -> bool:
    try:
        ipaddress.ip_network(key, strict=False)
    except ValueError:
        return re.fullmatch(r"(\d{1,3}\.){0,3}\*|", key) is not None  # a network override has no key
    return True


def header_sources(doc: Json) -> list[str]:
    return [source for source in doc.get("check", {}).get("key", []) if source.startswith(("header:", "secret:"))]


def is_ban_of_all(override: Json) -> bool:
    return bool(override["key"] == "*" and override.get("action") == "ban")


def batches(items: list[Json]) -> Iterator[list[Json]]:
    return (items[i : i + BATCH] for i in range(0, len(items), BATCH))


def layers(override: Json) -> list[Json]:
    """Returns the writes that rebuild an override, from the lowest layer up."""
    fields = ("plan", "starts_on", "limits", "action", "until", "reason", "from_file")
    write: Json = {f: override[f] for f in fields if f in override}
    if "expires_in_ms" in override and "until" not in override:
        write["ttl"] = f"{override['expires_in_ms'] // 1000 + 1}s"
    below = layers(override["then"]) if "then" in override else []
    if below and override.get("kind") == "plan":  # the next plan is scheduled
        return [{**write, "then": below[0]}]
    return [*below, write]


class Policy:
    """What the cluster stores for a policy, and the requests that move it."""

    def __init__(self, name: str, args: argparse.Namespace) -> None:
        self.name = name
        self.path = f"/v1/policies/{name}"
        self.doc = send("GET", self.path)
        self.overrides: list[Json] = []
        self.undo: list[Phase] = []  # in the order of the copies
        after: Json = {}
        while True:
            page = send("GET", self.path + "/overrides", include="kinds", **after)
            self.overrides += page["overrides"] + page.get("bans", [])
            if not page.get("after"):
                break
            after = {"after": page["after"]}
        has_credits = any(limit.get("credits") for limit in self.doc["limits"])
        self.grants: list[Json] = send("GET", "/v1/credits", policy=name)["grants"] if has_credits else []
        usage = send("GET", "/v1/usage", policy=name, limit=MAX_ROWS)
        if usage["total"] > len(usage["usage"]):
            sys.exit(f"the policy has more than {MAX_ROWS} usage rows, which this script can't list")
        permits = {limit["name"] for limit in self.doc["limits"] if limit["algorithm"] == "concurrency"}
        rows = [u for u in usage["usage"] if not u.get("overflow") and u["limit_name"] not in permits]
        self.rows = {(u["key"], u["limit_name"]): u for u in rows}
        self.raw = self.raw_keys(args)

    def raw_keys(self, args: argparse.Namespace) -> set[str]:
        keys = {x["key"] for x in [*self.overrides, *self.grants, *self.rows.values()] if not names_addresses(x["key"])}
        patterns = {o["key"] for o in self.overrides if o["key"] in keys and o["key"].endswith("*")}
        if patterns and not args.ignore_patterns:
            sys.exit(
                f"patterns such as {min(patterns)} match no hash; replace them with an override for each key, "
                "or pass --ignore-patterns if they aren't for API keys"
            )
        keys -= patterns | {hash_of(key) for key in keys}
        if args.keys:
            return {key for key in keys if re.fullmatch(args.keys, key)}
        advice = "pass a regular expression for the raw API keys, such as --keys 'sk_.*'"
        if len(header_sources(self.doc)) > 1:
            sys.exit(f"the policy's keys come from several headers; {advice}")
        if any(re.fullmatch("[0-9a-f]{32}", key) for key in keys):
            sys.exit(f"some keys have 32 hex digits, and may be hashes already, as for a long JWT; {advice}")
        return keys

    def explain(self, key: str) -> Json:
        return send("POST", "/v1/explain", {"policy": self.name, "key": key, "priority": True})

    def edits(self, field: str, items: list[Json]) -> Phase:
        path = self.path + "/overrides?force=true"  # the copies repeat what is stored
        return [{"method": "PATCH", "path": path, "body": {field: batch}} for batch in batches(items)]

    def post(self, path: str, ends: str | None, **body: object) -> Json:
        return {"method": "POST", "path": path, "body": {"policy": self.name, **body}, "ends": ends}

    def imports(self, rows: list[Json]) -> Phase:
        return [
            self.post("/v1/usage", end, usage=[{f: u[f] for f in ("key", "limit_name", "used")} for u in batch])
            for end in {u["window_end"] for u in rows}
            for batch in batches([u for u in rows if u["window_end"] == end])
        ]

    def move_overrides(self) -> tuple[list[Phase], Phase]:
        """Returns the phases that copy, and the one that removes. A hash keeps the override or ban that it has."""
        taken = {(o["key"], o.get("action") == "ban") for o in self.overrides}
        rounds: dict[int, list[Json]] = {}  # a request can write only one layer of a key
        removals, copies = [], []
        for o in self.overrides:
            if o["key"] not in self.raw:
                continue
            key, is_ban = hash_of(o["key"]), o.get("action") == "ban"
            removals.append({"key": o["key"], **({"action": "ban"} if is_ban else {"kind": "plan"})})
            if (key, is_ban) not in taken:
                taken.add((key, is_ban))
                copies.append({**removals[-1], "key": key})
                for depth, write in enumerate(layers(o)):
                    rounds.setdefault(depth, []).append({"key": key, **write})
        self.undo.append(self.edits("delete", copies))
        return [self.edits("put", writes) for writes in rounds.values()], self.edits("delete", removals)

    def move_credits(self) -> tuple[Phase, Phase]:
        """Returns the requests that add each balance to the hash, and those that void the original."""
        existing = {(g["key"], g["id"]): g for g in self.grants}
        adds, voids, undo = [], [], []
        for g in self.grants:
            if g["key"] not in self.raw or not g["remaining"]:
                continue
            key, fields = hash_of(g["key"]), {f: g[f] for f in ("id", "reason", "expires_at") if g[f]}
            while existing.get((key, fields["id"]), {}).get("voided"):  # by 'undo', and an ID works only once
                fields["id"] += "+"
            if (key, fields["id"]) not in existing:
                adds.append(self.post("/v1/credits", g["expires_at"], key=key, amount=g["remaining"], **fields))
                undo.append(self.post("/v1/credits/void", None, key=key, id=fields["id"]))
            voids.append(self.post("/v1/credits/void", None, key=g["key"], id=g["id"]))
        self.undo.append(undo)
        return adds, voids

    def move_usage(self) -> tuple[Phase, Phase]:
        """Returns the requests that charge each hash, and those that take the same tokens off the raw key's bill."""
        billed = {limit["name"] for limit in self.doc["limits"] if limit.get("keep") or limit.get("credits")}
        raised = {
            (hash_of(key), name): {**u, "key": hash_of(key)}
            for (key, name), u in self.rows.items()
            if key in self.raw and name not in billed
        }
        for target, u in raised.items():
            u["used"] += self.rows.get(target, {}).get("used", 0)
        lowered: list[Json] = []
        boosts: dict[str, Json] = {}
        has_terms = {o["key"] for o in self.overrides if o.get("action") != "ban"}
        keys = sorted(self.raw) if billed else []
        with ThreadPoolExecutor(16) as pool:
            states = list(pool.map(self.explain, keys))
        for key, state in zip(keys, states, strict=True):
            hashed = hash_of(key)
            terms = self.explain(hashed) if hashed in has_terms else state
            allowances = {limit["name"]: limit["limit"] for limit in terms["limits"]}
            for limit in state["limits"]:
                name = limit["name"]
                if name not in billed:
                    continue
                credits = state.get("credits", 0) if name == state.get("credit_limit") else 0
                spent = limit["limit"] - max(0, limit["remaining"] - credits)
                row = self.rows.get((key, name), {})
                if row.get("owed") or state.get("debt"):
                    print(f"warning: {hashed} starts without the debt of its raw key")
                is_fresh = (hashed, name) not in self.rows and (hashed, name) not in raised
                moved = movable(row, spent, allowances[name]) if is_fresh else 0
                if moved:
                    raised[hashed, name] = {**row, "key": hashed, "used": moved}
                    lowered.append({**row, "used": row["used"] - moved})
                if moved < spent:  # a lower rate has the same effect as the missing tokens, and bills nothing
                    ttl = f"{limit['reset_after_ms'] // 1000 + 1}s"
                    boost = boosts.setdefault(hashed, {"key": hashed, "limits": [], "ttl": ttl})
                    boost["limits"].append({"name": name, "rate": max(0, allowances[name] - spent + moved)})
                    boost["reason"] = "tokens used before the key was hashed"
                    print(f"note: a boost lowers limit {name} of {hashed} by {spent - moved} for {ttl}")
        earlier = [{**u, "used": self.rows.get(target, {}).get("used", 0)} for target, u in raised.items()]
        self.undo.append(self.imports(earlier) + self.edits("delete", [{"key": k, "kind": "boost"} for k in boosts]))
        return self.imports(list(raised.values())) + self.edits("put", list(boosts.values())), self.imports(lowered)

    def plan(self) -> Json:
        copies, removals = self.move_overrides()
        adds, voids = self.move_credits()
        charges, discharges = self.move_usage()
        thaw = self.edits("delete", [{"key": "*", "action": "ban"}])
        # Rows are lowered before a removal changes their billing day.
        finish = [discharges, voids, removals, thaw]
        undo = [*reversed(self.undo), thaw]
        return {"copy": [*copies, charges, adds], "finish": finish, "undo": undo, "sources": header_sources(self.doc)}


def movable(row: Json, spent: int, allowance: int) -> int:
    """Returns how many of a row's tokens can move to an empty row without changing how they were paid for.

    spent is the used part of the allowance, which differs from the row after a reset or a new billing day. An import
    fills the allowance before it records overage, but removes overage and debt first.
    """
    included: int = min(spent, row.get("included", 0), allowance)
    overage: int = row.get("overage", 0)
    if row.get("owed") or (overage and included < allowance):
        return 0
    return included + overage


def freeze(args: argparse.Namespace) -> None:
    """Bans all keys, unless the move can't work."""
    policy = Policy(args.policy, args)
    if policy.doc["mode"] != "strict" or policy.explain("0" * 32)["enforcement"] != "enforce":
        sys.exit("the move needs mode: strict and enforcement: enforce, or takes would continue during it")
    if any(is_ban_of_all(o) and o.get("reason") != FREEZE["reason"] for o in policy.overrides):
        sys.exit("the policy has a ban of *, which the last step would lift; lift it first")
    if policy.doc.get("pool") and not args.ignore_patterns:
        sys.exit("the policy has a pool, which hashes can't share by tag; to move anyway, pass --ignore-patterns")
    send("PATCH", policy.path + "/overrides", {"put": [FREEZE]}, force="true")
    print(f"a ban of * denies all keys of {policy.name} until 'finish' or 'undo'")
    time.sleep(1)  # for the takes that are under way


def save(file: Path, plan: Json) -> None:
    draft = file.with_suffix(".tmp")
    draft.write_text(json.dumps(plan))
    draft.replace(file)


def check_order(step: str, plan: Json, name: str) -> None:
    """Exits if the step would act on state that has changed since the plan was made."""
    if step not in plan:
        sys.exit(f"it is too late for '{step}'; complete the last step, and delete the file to start again")
    sources = header_sources(send("GET", f"/v1/policies/{name}"))
    if step == "undo" and sources != plan["sources"]:
        sys.exit("the policy's check has changed, so callers would lose everything; first revert it, with force")
    if step == "undo" or len(plan["finish"]) <= 1:  # at most the ban is left
        return
    bans = send("POST", "/v1/explain", {"policy": name, "key": "0" * 32}).get("bans", [])
    if not any(is_ban_of_all(ban) for ban in bans) and "undo" in plan:
        sys.exit("the ban of * was lifted, so the copies are out of date; run 'undo', and start again")
    if step == "finish":
        if plan["copy"]:
            sys.exit("run 'copy' to its end first")
        if sources and all(source.startswith("header:") for source in sources):
            sys.exit("the policy's check still has header:, so callers would lose everything; change it to secret:")
        time.sleep(5)  # edges and Envoy's service cache the old check for up to 3 s


def main() -> None:
    parser = argparse.ArgumentParser(description="Move a policy's raw keys to their hashes. See README.md.")
    parser.add_argument("step", choices=["copy", "finish", "undo"])
    parser.add_argument("policy")
    parser.add_argument("--keys", metavar="REGEX", help="move only the keys that match")
    parser.add_argument("--ignore-patterns", action="store_true", help="proceed although patterns and pools can't move")
    args = parser.parse_args()
    if not ENDPOINT.startswith(("http://", "https://")):
        sys.exit("set RLSTORE_ENDPOINTS to a node's URL, such as https://rlstore.example.com:8101")
    os.umask(0o077)  # the file has raw keys
    file = Path(f"hash-keys-{urllib.parse.quote(args.policy, safe='')}.json")
    if args.step == "copy" and not file.exists():
        freeze(args)
        save(file, Policy(args.policy, args).plan())
    if not file.exists():
        sys.exit(f"there is no {file} here, so run 'copy' first. If that failed early, it has only banned *")
    plan = json.loads(file.read_text())
    check_order(args.step, plan, args.policy)
    for step in {"copy": [], "finish": ["undo"], "undo": ["copy", "finish"]}[args.step]:
        plan.pop(step, None)
    save(file, plan)

    phases = plan[args.step]
    while phases:
        for request in phases[0]:
            ends = request.get("ends")
            if not ends or time.time() < datetime.fromisoformat(ends).replace(microsecond=0).timestamp():
                send(request["method"], request["path"], request["body"], may_be_absent=args.step == "undo")
            elif args.step == "finish":
                print(f"warning: the window that ended at {ends} has the moved tokens twice; bill only its raw rows")
        del phases[0]
        save(file, plan)
    is_halfway = plan.get("finish")
    print("now switch to hashes, and run 'finish'" if is_halfway else f"done; delete {file}, which has raw keys")


if __name__ == "__main__":
    main()
