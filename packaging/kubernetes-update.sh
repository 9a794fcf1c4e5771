#!/usr/bin/env bash
# Replaces the pods that differ from the applied kubernetes.yaml, and never stops a node while another is down.
# Usage: kubernetes-update.sh [KUBECTL_OPTION...], such as --namespace shop
#
# The script may be interrupted and run again.
set -euo pipefail
kubectl=(kubectl "$@")

stateful_set() { "${kubectl[@]}" get statefulset coracle --output "jsonpath={$1}"; }

# Prints `READY NAME` for each outdated pod. Pods that are not ready come first, because the others must wait for them.
outdated_pods() {
  "${kubectl[@]}" get pods --selector "app.kubernetes.io/name=coracle,controller-revision-hash!=$revision" --output \
    'jsonpath={range .items[*]}ready={.status.conditions[?(@.type=="Ready")].status} {.metadata.name}{"\n"}{end}' |
    sed '/^ready=True /!s/^[^ ]*/ready=False/' | sort
}

is_healthy() { "${kubectl[@]}" exec "$1" -- coracle health --wait 10m; }

# Unlike a deletion, an eviction is refused if it would exceed the PodDisruptionBudget.
evict() {
  printf '{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":"%s","namespace":"%s"}}' "$1" "$namespace" |
    "${kubectl[@]}" create --raw "/api/v1/namespaces/$namespace/pods/$1/eviction" --filename - >/dev/null
}

namespace=$(stateful_set .metadata.namespace)
generation=$(stateful_set .metadata.generation)
# The controller computes the new revision shortly after `kubectl apply`.
until [[ $(stateful_set .status.observedGeneration) -ge $generation ]]; do sleep 1; done
revision=$(stateful_set .status.updateRevision)

while true; do
  pods=$(outdated_pods)
  [[ -n $pods ]] || break
  read -r readiness pod <<<"$pods"
  if { [[ $readiness == ready=False ]] || is_healthy "$pod"; } && evict "$pod"; then
    echo "replacing $pod"
    while [[ $(outdated_pods)$'\n' == *" $pod"$'\n'* ]]; do sleep 1; done
  else
    echo "waiting to replace $pod until the other nodes are healthy" >&2
    sleep 5
  fi
done

until is_healthy coracle-0; do sleep 5; done
echo "all pods are up to date"
