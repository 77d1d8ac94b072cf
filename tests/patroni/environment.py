"""Hooks of Patroni's own acceptance scenarios, with Surus in Patroni's place.

Three witnesses stand in the place of its store: stopping them is the outage of a store, and the nodes with data
have no vote. Patroni's own hooks lie beside this file as patroni_environment.py.
"""
import json
import os
import shutil
import subprocess
import sys
import time

import psutil
import yaml

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
from patroni_environment import *  # noqa: E402,F403
from patroni_environment import AbstractDcsController, PatroniController  # noqa: E402

PASSWORD = 'of-these-tests-alone'
FIRST_PORT = 2400
MEMBERS = 'clusters.json'


class SurusController(AbstractDcsController):
    """The witnesses of each cluster, by its scope."""

    def __init__(self, context):
        super().__init__(context)
        self._groups = {}

    def _start(self):
        return psutil.Popen(['sleep', 'infinity'])

    def _group(self, scope):
        if scope not in self._groups:
            first = FIRST_PORT + 10 * len(self._groups)
            addresses = [f'127.0.0.1:{first + 2 * i}' for i in range(3)]
            witnesses = [self._witness(scope, addresses, i, first + 2 * i + 1) for i in range(3)]
            self._groups[scope] = (addresses, witnesses)
            scheme = 'https' if self._context.certfile else 'http'
            doors = {name: f'{scheme}://127.0.0.1:{int(group[0][0].split(":")[1]) + 1}'
                     for name, group in self._groups.items()}
            with open(MEMBERS, 'w') as file:
                json.dump(doors, file)
            time.sleep(1.5)
        return self._groups[scope]

    def _witness(self, scope, addresses, number, rest):
        name = f'{scope}-witness{number}'
        config = {'scope': scope, 'name': name, 'restapi': {'listen': f'127.0.0.1:{rest}'},
                  'raft': self._raft(name, addresses[number], addresses)}
        path = os.path.join(self._work_directory, name + '.yml')
        with open(path, 'w') as file:
            yaml.safe_dump(config, file)
        log = open(os.path.join(self._context.pctl.output_dir, name + '.log'), 'a')
        return psutil.Popen(['patroni', path], stdout=log, stderr=subprocess.STDOUT)

    def _raft(self, name, own, addresses):
        return {'data_dir': os.path.join(self._work_directory, name), 'self_addr': own,
                'partner_addrs': [address for address in addresses if address != own],
                'password': PASSWORD, 'voters_max': 3, 'require_all_partners': False}

    def raft(self, scope, port):
        """The section `raft` of the node at this port; two of one name are two nodes."""
        return self._raft(f'{scope}-{port}', f'127.0.0.1:{port}', self._group(scope)[0])

    def _witnesses(self):
        return [witness for _, witnesses in self._groups.values() for witness in witnesses]

    def start_outage(self):
        for witness in self._witnesses():
            witness.suspend()

    def stop_outage(self):
        for witness in self._witnesses():
            witness.resume()

    def query(self, key, scope='batman', group=None):
        asked = subprocess.run([sys.executable, 'patronictl.py', '--strict', 'dcs-get', key],
                               env={**os.environ, 'PATRONI_SCOPE': scope}, capture_output=True, text=True)
        return asked.stdout.strip() or None if asked.returncode == 0 else None

    def cleanup_service_tree(self):
        for witness in self._witnesses():
            witness.kill()
            witness.wait()
        self._groups = {}
        shutil.rmtree(self._work_directory, ignore_errors=True)
        os.makedirs(self._work_directory)


def run_surus(self):
    if self.watchdog:
        self.watchdog.start()
    return subprocess.Popen(['patroni', self._config], stdout=self._log, stderr=subprocess.STDOUT)


def rewrite(path, raft):
    with open(path) as file:
        config = yaml.safe_load(file)
    config['raft'] = raft(config['scope'])
    if 'dcs' in config.get('bootstrap', {}):
        config['bootstrap']['dcs']['primary_suspend_timeout'] = 5
        # The scenarios begin with asynchronous replication, and prefer no site. Those are Patroni's defaults.
        config['bootstrap']['dcs'].setdefault('synchronous_mode', False)
        config['bootstrap']['dcs'].setdefault('synchronous_cross_site', 'any')
    with open(path, 'w') as file:
        yaml.safe_dump(config, file)


def with_raft(make):
    """Patroni's way to write a node's file, with the section that Surus needs."""
    def made(self, *arguments):
        # Each node has its own port; the ports of Raft follow it.
        self.raft_port = PatroniController._PatroniController__PORT - 3000
        path = make(self, *arguments)
        rewrite(path or self._config, lambda scope: self._context.dcs_ctl.raft(scope, self.raft_port))
        return path
    return made


def update_config(self, custom_config, update=PatroniController.update_config):
    update(self, custom_config)
    rewrite(self._config, lambda scope: self._context.dcs_ctl.raft(scope, self.raft_port))


PatroniController._start = run_surus
PatroniController._make_patroni_test_config = with_raft(PatroniController._make_patroni_test_config)
PatroniController.update_config = update_config
