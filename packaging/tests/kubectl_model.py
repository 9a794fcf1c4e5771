"""Answers the kubectl commands of kubernetes-update.sh for a model of the StatefulSet.

Usage: kubectl_model.py STATE_FILE KUBECTL_ARGUMENT...

Time passes by one step with each command.
"""

import json
import sys
from pathlib import Path
from typing import TypedDict


class Pod(TypedDict):
    is_outdated: bool
    # The steps until the pod is ready, and the further steps until `coracle health` accepts its node.
    down_for: int
    catching_up_for: int


class State(TypedDict):
    pods: dict[str, Pod]
    stopped: list[str]
    faults: list[str]


STATEFUL_SET = {
    "jsonpath={.metadata.namespace}": "shop",
    "jsonpath={.metadata.generation}": "2",
    "jsonpath={.status.observedGeneration}": "2",
    "jsonpath={.status.updateRevision}": "new",
}


def is_healthy(pod: Pod) -> bool:
    return pod["down_for"] == pod["catching_up_for"] == 0


def evict(state: State, name: str) -> bool:
    """Applies the disruption budget, which knows only whether the other pods are ready."""
    others = [pod for other, pod in state["pods"].items() if other != name]
    if any(pod["down_for"] for pod in others):
        return False
    if not all(map(is_healthy, others)):
        state["faults"].append(f"{name} was stopped while another node was catching up")
    state["stopped"].append(name)
    state["pods"][name] = {"is_outdated": False, "down_for": 4, "catching_up_for": 4}
    return True


def answer(state: State, words: list[str]) -> bool:
    """Prints the output of a command, and returns whether it succeeds."""
    match words:
        case ["get", "statefulset", "coracle", "--output", path]:
            print(STATEFUL_SET[path], end="")
        case ["get", "pods", "--selector", "app.kubernetes.io/name=coracle,controller-revision-hash!=new", "--output", _]:
            for name, pod in state["pods"].items():
                if pod["is_outdated"]:
                    # A pod that has not been scheduled has no condition.
                    print(f"ready={'' if pod['down_for'] else 'True'} {name}")
        case ["exec", _, "--", "coracle", "health", "--wait", _]:
            return all(map(is_healthy, state["pods"].values()))
        case ["create", "--raw", path, "--filename", "-"]:
            name = json.load(sys.stdin)["metadata"]["name"]
            assert path == f"/api/v1/namespaces/shop/pods/{name}/eviction"
            return evict(state, name)
        case _:
            state["faults"].append(f"unknown command: {words}")
    return True


def main(file: Path, words: list[str]) -> bool:
    state: State = json.loads(file.read_text())
    for pod in state["pods"].values():
        if pod["down_for"]:
            pod["down_for"] -= 1
        elif pod["catching_up_for"]:
            pod["catching_up_for"] -= 1
    assert words[:2] == ["--namespace", "shop"]
    succeeds = answer(state, words[2:])
    file.write_text(json.dumps(state))
    return succeeds


if __name__ == "__main__":
    sys.exit(0 if main(Path(sys.argv[1]), sys.argv[2:]) else 1)
