#!/usr/bin/env bash
# Applies the dynamic configuration in CONFIG to the cluster CLUSTER in NAMESPACE. REPLICAS is the new number of
# members, and PODS is the checksum of the pods' new definition.
#
#     upgrade.sh before    runs before Helm changes any object, and also refuses a change that the cluster cannot bear
#     upgrade.sh after     runs afterwards, and does what was impossible while the cluster was down or degraded
set -euo pipefail

# The release's ConfigMap. Before an upgrade, it still describes the present pods.
readonly FILES=${FILES:-/etc/surus}
# These limits leave time for the error message within Helm's default timeout of 5 minutes.
readonly RESPONSE_S=20 SERVICE_S=60 START_S=210

refuse() {
    echo "ERROR: $*" >&2
    exit 1
}

# Repeats a command until it succeeds, for up to $1 seconds. Its last output is in `output`.
retry() {
    local deadline=$((SECONDS + $1))
    until output=$("${@:2}" 2>&1); do
        [ $SECONDS -lt $deadline ] || return 1
        sleep 2
    done
}

# Prints the response of pod number $1 to a request for the path $2. The status is 124 after a timeout.
get() {
    # shellcheck disable=SC2016 # The inner shell expands the arguments.
    timeout 5 bash -c 'exec 3<>"/dev/tcp/$0/8008" && printf "GET $1 HTTP/1.0\r\n\r\n" >&3 && cat <&3' \
        "$CLUSTER-$1.$CLUSTER-pods" "$2" 2>/dev/null
}

# Succeeds if every request times out, as it does behind a network policy. A pod that does not run refuses the
# connection or has no address.
is_cut_off() {
    local pod status
    for ((pod = 0; pod < kept; pod++)); do
        get $pod /readiness >/dev/null && status=0 || status=$?
        [ "$status" = 124 ] || return 1
    done
}

is_ready() {
    [[ $(get "$1" /readiness) == HTTP/1.?\ 200* ]]
}

# Succeeds if the metric $1 is 1 on a pod that remains.
is_reported() {
    local pod
    for ((pod = 0; pod < kept; pod++)); do
        ! grep -q "^$1{.*} 1\$" <<<"$(get $pod /metrics)" || return 0
    done
    return 1
}

# Prints the remaining pods that are not ready, and fails if there is one.
all_ready() {
    local pod names=()
    for ((pod = 0; pod < kept; pod++)); do
        is_ready $pod || names+=("$CLUSTER-$pod")
    done
    echo "${names[*]}"
    [ ${#names[@]} = 0 ]
}

# Only members count. A pod that has never joined the cluster can always be removed.
check_removal() {
    local members pod removed=()
    [ "$current" -gt "$REPLICAS" ] || return 0
    members=$(surus ctl members --format tsv | cut -f 1)
    for ((pod = REPLICAS; pod < current; pod++)); do
        ! grep -qx "$CLUSTER-$pod" <<<"$members" || removed+=("$CLUSTER-$pod")
    done
    case ${#removed[@]} in
        0) ;;
        1) surus ctl wait "may-stop=${removed[0]}" ||
            refuse "${removed[0]} cannot be removed yet; fix the cause above" ;;
        *) refuse "one upgrade cannot remove the members ${removed[*]}; remove one member at a time" ;;
    esac
}

# Kubernetes replaces the pods from the last to the first, and checks only those that it has already replaced. It would
# therefore stop a working pod while the pods $1 are down, unless they are the last ones.
check_replacement() {
    local down
    read -ra down <<<"$1"
    ! is_reported surus_replica_build_attempt ||
        refuse "a replica is being built, and replacing its pod would discard the copy; wait until \`surus ctl list\`" \
            "shows that it streams, or repeat the Helm command with --no-hooks"
    [ "${down[0]}" = "$CLUSTER-$((kept - ${#down[@]}))" ] ||
        refuse "Kubernetes would replace a working pod although these pods are not in service: $1." \
            "Repair them first; \`surus doctor\` shows the cause. If they need the new values, accept a pause of the" \
            "writes: repeat the Helm command with --no-hooks, and run \`kubectl delete pod --namespace $NAMESPACE $1\`"
}

replace_configuration() {
    surus ctl edit-config --replace - --force --quiet <<<"$CONFIG"
}

# Replaces the stored configuration $1, and sets `is_changed`. The other Job of `kubectl apply` may do so concurrently,
# and a pod may be stopping, so a failed attempt is repeated.
apply_configuration() {
    ! grep -qx 'pause: true' <<<"$1" || refuse "the cluster is paused; run \`surus ctl resume\`"
    retry 10 replace_configuration || refuse "could not apply the value \`config\`: $output"
    retry $RESPONSE_S surus ctl show-config || refuse "could not read the new configuration: $output"
    [ "$output" = "$1" ] || is_changed=true
}

needs_restart() {
    $is_changed || is_reported patroni_pending_restart
}

restart() {
    local options=()
    [ "$current" -gt 1 ] || options=(--in-place)
    # The rolling restart of an interrupted upgrade may still be running.
    surus ctl restart --rolling --pending --force "${options[@]}" || surus ctl wait no-pending-restart
}

before() {
    local wait_s=0
    if retry $RESPONSE_S surus ctl show-config && is_reported surus_raft_quorum; then
        ! is_reported surus_cutover_in_progress ||
            refuse "a restore or major upgrade is in progress; finish or cancel it, as \`surus ctl list\` shows"
        check_removal
        apply_configuration "$output"
        wait_s=$SERVICE_S
    elif is_cut_off; then
        refuse "could not check the cluster, because no pod responds on port 8008; allow this Job's pod to connect," \
            "or repeat the Helm command with --no-hooks"
    else
        echo "WARNING: the cluster is not running, so the value \`config\` is applied after the other changes" >&2
    fi
    if retry $wait_s all_ready; then
        ! needs_restart || restart
    elif ! grep -qsx "$PODS" "$FILES/pods.sha256"; then
        check_replacement "$output"
    fi
}

is_running() {
    is_reported surus_raft_quorum && surus ctl show-config
}

after() {
    retry $START_S is_running ||
        refuse "the value \`config\` was not applied, because the cluster has not started or this pod cannot reach" \
            "its port 8008. ${output:+$output. }If a pod still has earlier values, run" \
            "\`kubectl delete pod --namespace $NAMESPACE $(all_ready)\`. Then repeat the Helm command"
    apply_configuration "$output"
    needs_restart || return 0
    if retry $((START_S - SECONDS + RESPONSE_S)) all_ready; then
        restart
    elif is_reported patroni_pending_restart; then
        refuse "a parameter needs a restart, but these pods are not in service: $output. Repair them, and run" \
            "\`kubectl exec --namespace $NAMESPACE $CLUSTER-0 -- surus ctl restart --rolling --pending --force\`"
    fi
}

if [ ! -e "$FILES/surus.yml" ]; then
    echo "INFO: the release does not exist yet" >&2
    exit 0
fi
current=$(grep -c -- "^ *- $CLUSTER-[0-9]*\.$CLUSTER-pods\..*:2380\$" "$FILES/surus.yml") || current=$REPLICAS
kept=$((current < REPLICAS ? current : REPLICAS))
is_changed=false
case $1 in
    before) before ;;
    after) after ;;
esac
