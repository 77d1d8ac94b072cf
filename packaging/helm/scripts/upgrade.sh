#!/usr/bin/env bash
# Runs before `helm upgrade` changes any object. Checks that the cluster can spare a pod, and applies the dynamic
# configuration in CONFIG. REPLICAS is the new number of members of the cluster CLUSTER.
set -euo pipefail

refuse() {
    echo "ERROR: $1; to upgrade without this check and without applying the value \`config\`, add --no-hooks" >&2
    exit 1
}

# The ConfigMap still lists the present members.
current=$(grep -c -- "^ *- $CLUSTER-[0-9]*\.$CLUSTER-pods\..*:2380\$" /etc/surus/surus.yml) ||
    refuse "raft.partner_addrs lists no pod of $CLUSTER; remove that key from the value \`nodeConfig\`"
if [ "$current" -gt $((REPLICAS + 1)) ]; then
    refuse "the number of members cannot go from $current to $REPLICAS in one step; remove one member at a time"
elif [ "$current" -gt "$REPLICAS" ]; then
    surus ctl wait "may-stop=$CLUSTER-$REPLICAS" || refuse "$CLUSTER-$REPLICAS cannot be removed yet; fix the cause above"
else
    # Kubernetes would replace the last pod even while another member is down.
    surus ctl wait leader "streaming=$((current - 1))" || refuse "a member is not in service; run \`surus doctor\`"
fi

stored=$(surus ctl show-config)
! grep -qx 'pause: true' <<<"$stored" || refuse "the cluster is paused; run \`surus ctl resume\`"

surus ctl edit-config --replace - --force --quiet --strict <<<"$CONFIG"
options=()
[ "$current" -gt 1 ] || options=(--in-place)
surus ctl restart --rolling --pending --force --strict "${options[@]}"
