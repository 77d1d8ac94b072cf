"""Runs `patronictl` with the address of a witness of the cluster that is meant."""
import json
import os
import re
import subprocess
import sys
import time

# A leader that runs has a deadline again within a second.
PATIENCE = 3


def silent_leader(scope, environment):
    """The leader for which the end of a pause waits in vain."""
    until = time.monotonic() + PATIENCE
    while True:
        listed = subprocess.run(['patronictl', 'list', scope], env=environment, capture_output=True, text=True)
        found = re.search(r'Resume waits for ([^ ,]+),', listed.stdout)
        if not found or time.monotonic() > until:
            return found and found[1]
        time.sleep(0.2)


with open('clusters.json') as file:
    doors = json.load(file)
named = [word for word in sys.argv[1:] if word in doors]
scope = named[0] if named else os.environ.get('PATRONI_SCOPE', 'batman')
environment = {**os.environ, 'PATRONI_SCOPE': scope, 'DCS_URL': doors.get(scope, '127.0.0.1:8008')}
code = subprocess.call(['patronictl', *sys.argv[1:]], env=environment)
if sys.argv[1:2] == ['resume'] and code == 0:
    # Patroni takes a silent leader for dead. Surus lets no other node lead until an operator confirms that.
    name = silent_leader(scope, environment)
    if name:
        code = subprocess.call(['patronictl', 'resume', scope, '--leader-is-down', name], env=environment)
sys.exit(code)
