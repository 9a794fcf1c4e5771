"""The manifest leaves updates to kubernetes-update.sh, which runs here against a model of kubectl."""

import json
import os
import sys
from pathlib import Path

import yaml
from kubectl_model import Pod, State
from shell import ROOT, run


def manifest(kind: str) -> dict[str, object]:
    documents = yaml.safe_load_all((ROOT / "packaging/kubernetes.yaml").read_text())
    [spec] = (document["spec"] for document in documents if document["kind"] == kind)
    return dict(spec)


def pod(*, is_outdated: bool = True, down_for: int = 0, catching_up_for: int = 0) -> Pod:
    return {"is_outdated": is_outdated, "down_for": down_for, "catching_up_for": catching_up_for}


def update(folder: Path, pods: list[Pod]) -> list[str]:
    """Runs the script, and returns the pods that it has stopped, in order."""
    file = folder / "state.json"
    state: State = {"pods": {f"coracle-{index}": it for index, it in enumerate(pods)}, "stopped": [], "faults": []}
    file.write_text(json.dumps(state))
    model = Path(__file__).with_name("kubectl_model.py")
    for name, line in [("kubectl", f'exec "{sys.executable}" "{model}" "{file}" "$@"'), ("sleep", "true")]:
        (folder / name).write_text(f"#!/bin/sh\n{line}\n")
        (folder / name).chmod(0o755)
    path = f"{folder}{os.pathsep}{os.environ['PATH']}"
    run(ROOT / "packaging/kubernetes-update.sh", "--namespace", "shop", env=os.environ | {"PATH": path})
    state = json.loads(file.read_text())
    assert state["faults"] == []
    assert list(state["pods"].values()) == [pod(is_outdated=False)] * len(pods)
    return state["stopped"]


def test_the_controller_stops_no_pod_and_the_budget_allows_one_eviction() -> None:
    assert manifest("StatefulSet")["updateStrategy"] == {"type": "OnDelete"}
    assert manifest("PodDisruptionBudget")["maxUnavailable"] == 1


def test_each_pod_is_replaced_once(tmp_path: Path) -> None:
    assert update(tmp_path, [pod(), pod(), pod()]) == ["coracle-0", "coracle-1", "coracle-2"]


def test_an_outdated_pod_that_is_down_is_replaced_first(tmp_path: Path) -> None:
    assert update(tmp_path, [pod(), pod(), pod(down_for=1000)]) == ["coracle-2", "coracle-0", "coracle-1"]


def test_the_update_waits_for_a_current_pod_that_is_down(tmp_path: Path) -> None:
    assert update(tmp_path, [pod(is_outdated=False, down_for=20), pod(), pod()]) == ["coracle-1", "coracle-2"]


def test_the_update_waits_for_a_ready_node_that_is_catching_up(tmp_path: Path) -> None:
    assert update(tmp_path, [pod(), pod(is_outdated=False), pod(is_outdated=False, catching_up_for=20)]) == ["coracle-0"]


def test_a_pod_that_is_not_ready_keeps_running_while_another_is_down(tmp_path: Path) -> None:
    pods = [pod(is_outdated=False, down_for=20), pod(down_for=1000), pod(is_outdated=False)]
    assert update(tmp_path, pods) == ["coracle-1"]
