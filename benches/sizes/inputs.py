"""Generates inputs of a given number of elements."""

import copy
import datetime
from collections.abc import Callable
from typing import Any

Json = dict[str, Any]
Shape = Callable[[int], Json]

LOGINS = ["local all all trust", "host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"]


def keys(count: int, pattern: str, value: Any = 1) -> Json:
    return {pattern.format(number): value for number in range(count)}


def rules(count: int, pattern: str) -> Json:
    return {"postgresql": {"pg_hba": LOGINS + [pattern.format(number) for number in range(count)]}}


def parameters(count: int, pattern: str, value: Any = 1, section: str = "parameters") -> Json:
    return {"postgresql": {section: keys(count, pattern, value)}}


# These are valid in a node's file and in the dynamic configuration.
SETTINGS: dict[str, Shape] = {
    "unknown keys": lambda n: keys(n, "k{}"),
    "unknown keys of postgresql": lambda n: {"postgresql": keys(n, "k{}")},
    "custom parameters": lambda n: parameters(n, "app.p{}"),
    "parameters of a role": lambda n: parameters(n, "app.p{}", section="parameters_replica"),
    "unknown parameters": lambda n: parameters(n, "p{}"),
    "invalid parameter names": lambda n: parameters(n, "p {}"),
    "nested parameters": lambda n: parameters(n, "app.p{}", {"a": 1}),
    "rules": lambda n: rules(n, "host d u{} 10.0.0.0/8 md5"),
    "malformed rules": lambda n: rules(n, "host d u{}"),
    "rejected rules": lambda n: {"postgresql": {"pg_ident": list(keys(n, "m{} /( c"))}},
    "rules that are maps": lambda n: {"postgresql": {"pg_hba": [{"a": 1}] * n}},
    "long value": lambda n: parameters(1, "app.p{}", "password " * 4 * n),
    "long key": lambda n: {"slots": {"a.b; " * (n // 50): {"type": []}}},
}
DYNAMIC: dict[str, Shape] = SETTINGS | {
    "physical slots": lambda n: {"slots": keys(n, "s{}", {"type": "physical"})},
    "logical slots": lambda n: {"slots": keys(n, "s{}", {"database": "postgres", "plugin": "pgoutput"})},
    "invalid slots": lambda n: {"slots": keys(n, "s{}", {"database": []})},
    "ignored slots": lambda n: {"ignore_slots": [{"name": f"s{number}"} for number in range(n)]},
}
FILES: dict[str, Shape] = SETTINGS | {
    "tags": lambda n: {"tags": keys(n, "t{}")},
    "partners": lambda n: {"raft": {"partner_addrs": [f"127.0.0.1:{30000 + number}" for number in range(n)]}},
    "users": lambda n: {"restapi": {"users": [{"name": it, "password": it, "role": "admin"} for it in keys(n, "u{}")]}},
    "allowlist": lambda n: {"restapi": {"allowlist": [f"10.{it >> 8 & 255}.{it & 255}.0/24" for it in range(n)]}},
    "options of initdb": lambda n: {"bootstrap": {"initdb": list(keys(n, "o{}"))}},
    "replica methods": lambda n: {
        "postgresql": keys(n, "m{}", {"command": "true"}) | {"create_replica_methods": list(keys(n, "m{}"))}
    },
}


def chart(states: Json) -> Json:
    end = {"description": "d", "type": "final", "tags": ["success"]}
    return {"id": "c", "description": "d", "initial": "s0", "states": states | {f"s{len(states)}": end}}


def chain(count: int, transitions: Callable[[str], Json]) -> Json:
    return chart({f"s{number}": {"description": "d"} | transitions(f"s{number + 1}") for number in range(count)})


CHARTS: dict[str, Shape] = {
    "states": lambda n: chain(n, lambda to: {"on": {f"to_{to}": to}}),
    "decisions": lambda n: chain(n, lambda to: {"always": to}),
    "unknown targets": lambda n: chain(n, lambda to: {"always": f"x{to}"}),
    "events": lambda n: chain(1, lambda to: {"on": keys(n, "e{}", to)}),
    "delays": lambda n: chain(1, lambda to: {"after": keys(n, "d{}_delay", to)}),
    "guards": lambda n: chain(1, lambda to: {"always": [*({"guard": it, "target": to} for it in keys(n, "g{}")), to]}),
}


def with_transitions(dump: Json, count: int) -> Json:
    """Repeats the history of the dump, each time a day earlier, until it has `count` transitions."""
    dump, own = copy.deepcopy(dump), sum(len(machine["transitions"]) for machine in dump["machines"])

    def earlier(row: Json, days: int) -> Json:
        at = datetime.datetime.fromisoformat(row["at_wall"]) - datetime.timedelta(days=days)
        return row | {"at_wall": at.isoformat()}

    for machine in dump["machines"]:
        rows = machine["transitions"]
        machine["transitions"] = [earlier(row, days) for days in range(count // own, 0, -1) for row in rows]
    return dump


def with_log_lines(dump: Json, count: int) -> Json:
    lines = [{"at": dump["wall"], "level": "WARNING", "text": f"line {number}"} for number in range(count)]
    return dump | {"logs": dump["logs"] | {"surus": lines}}


def with_settings(dump: Json, count: int) -> Json:
    settings = keys(count, "k{}") | {f"k{number}_command": f"run it{number}" for number in range(count // 10)}
    return dump | {"cluster": dump["cluster"] | {"config": dump["cluster"]["config"] | settings}}


DUMPS = {"transitions": with_transitions, "log lines": with_log_lines, "settings": with_settings}


def merged(base: Json, patch: Json) -> Json:
    def value(key: str, new: Any) -> Any:
        return merged(base[key], new) if isinstance(base.get(key), dict) and isinstance(new, dict) else new

    return base | {key: value(key, new) for key, new in patch.items()}
