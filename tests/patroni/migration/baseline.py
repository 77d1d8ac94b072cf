"""Records the state of a server before a move, and finds what the move has changed.

The constants in this file are the only permitted changes. docs/from-patroni.md lists them for the operator.
"""

import re
from typing import Any

from lab import Node
from psycopg2.extensions import parse_dsn

# Unless it is configured, Surus shortens this interval, so that a replica finds a new primary sooner.
SURUS_DEFAULTS = {"wal_retrieve_retry_interval"}
# Surus publishes the cluster's record for other sites in this parameter.
SITE_PARAMETER = "surus.site"
# With this slot, a replica retains the WAL that the primary has not archived. Patroni must drop it after a return.
ARCHIVE_SLOT = ("surus_archive", "physical", None, None)
# Unless TLS is configured, Surus enables it, and each replica verifies its upstream.
TLS_SETTINGS = {"ssl", "ssl_cert_file", "ssl_key_file"}
VERIFICATION = re.compile(r"sslmode=verify-ca sslrootcert=\S+/tls/members/\S+ sslcrl=\S+ sslcert=\S+")
# Surus adds these keywords to primary_conninfo, so that a replica notices a primary that has lost power.
TIMEOUT_KEYWORDS = re.compile(r"connect_timeout|keepalives_\w+|tcp_user_timeout")
# Patroni leaves these in the file of a server that it has promoted. They have no effect on a primary.
STANDBY_SETTINGS = re.compile(r"hot_standby_feedback|primary_conninfo|primary_slot_name|recovery_target\w*")
# A custom parameter is not in pg_settings. When Patroni takes over a running replica, it rewrites the file from that
# view, and restores the parameter with the next change of its configuration, which is the `resume`.
CUSTOM_PARAMETER = "app.tenant"


def without_additions(conninfo: str) -> dict[str, str]:
    options = parse_dsn(VERIFICATION.sub("sslmode=prefer", conninfo))
    return {key: value for key, value in options.items() if not TIMEOUT_KEYWORDS.fullmatch(key)}


class Baseline:
    def __init__(self, node: Node, is_primary: bool) -> None:
        self.node = node
        self.is_primary = is_primary
        self.log_size = node.server_log.stat().st_size
        self.before = self.state()

    def may_change(self, name: str) -> bool:
        is_left_over = self.is_primary and STANDBY_SETTINGS.fullmatch(name) is not None
        return name in SURUS_DEFAULTS | TLS_SETTINGS | {SITE_PARAMETER} or is_left_over

    def state(self) -> dict[str, Any]:
        node = self.node
        settings = node.sql("SELECT name, setting, pending_restart FROM pg_settings")
        return {name: setting for name, setting, _ in settings} | {
            "primary_conninfo": without_additions(node.value("SHOW primary_conninfo")),
            CUSTOM_PARAMETER: node.value(f"SELECT current_setting('{CUSTOM_PARAMETER}', true)"),
            "start time": node.value("SELECT pg_postmaster_start_time()"),
            "pending restart": [name for name, _, pending in settings if pending and not self.may_change(name)],
            "pg_hba": node.sql(
                "SELECT type, database, user_name, address, netmask, auth_method, options, error "
                "FROM pg_hba_file_rules ORDER BY line_number"
            ),
            "slots": node.sql("SELECT slot_name, slot_type, plugin, database FROM pg_replication_slots ORDER BY 1"),
            "standbys": node.sql("SELECT application_name, sync_state FROM pg_stat_replication ORDER BY 1"),
        }

    def changes(self, manager: str, edited: str) -> list[str]:
        """Describes each change since the baseline, except for that of the parameter `edited`."""
        before, after = self.before, self.state()
        of_surus = before if manager == "patroni" else after
        of_surus["slots"] = [slot for slot in of_surus["slots"] if slot != ARCHIVE_SLOT]
        found = [
            (name, f"{name} was {before.get(name)!r} and is {after.get(name)!r}")
            for name in sorted(before.keys() | after.keys())
            if before.get(name) != after.get(name)
        ]
        # The log also shows a setting that was changed and then restored.
        log = self.node.server_log.read_bytes()[self.log_size :].decode()
        for line, name, value in re.findall(r'(parameter "(.+?)" (?:changed to "(.*)"|removed|cannot).*)', log):
            is_same_upstream = name == "primary_conninfo" and without_additions(value) == before[name]
            if not is_same_upstream and (name, manager, self.is_primary) != (CUSTOM_PARAMETER, "patroni", False):
                found.append((name, line))
        return [f"{self.node.name}: {text}" for name, text in found if name != edited and not self.may_change(name)]
