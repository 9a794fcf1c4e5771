"""The image, run with the commands, variables and probes of the manifests."""

import json
import os
import re
import secrets
import shutil

import pytest
import yaml
from engine import Container, Engine
from shell import DEMO, EXAMPLES, eventually, needs, released, run

SECRET = secrets.token_hex(32)


@pytest.fixture
def engine(tmp_path):
    needs("umoci", "ip", "curl", root=True)
    with Engine(tmp_path) as made:
        yield made


def check_lifecycle(engine, nodes, is_ready):
    """Bootstraps a cluster, restarts the nodes in turn, changes all addresses, and deletes each volume in turn."""

    def coracle(line, node=nodes[1]):
        return engine.exec(node, "coracle", *line.split())

    def has_voters(count):
        listed = json.loads(coracle("members list -o json"))
        voters = [row["node"] for row in listed["members"] if row["role"] == "voter" and row["reachable"]]
        assert (len(voters), max(voters, default=0), listed["pending"]) == (3, count, [])
        return all(map(is_ready, nodes))

    def check_available(word):
        for node in nodes:
            assert eventually(lambda node=node: coracle("query kv get boat", node)) == "coracle"
        coracle(f"apply kv put last {word}")

    for node in reversed(nodes):
        engine.start(node)
    eventually(lambda: has_voters(3))
    shutil.copy(EXAMPLES / "kv.wasm", engine.files)
    coracle("fsm create kv /mnt/kv.wasm")
    coracle("apply kv put boat coracle")

    for node, other in zip(nodes, nodes[1:] + nodes[:1], strict=True):
        engine.stop(node)
        coracle("apply kv put during update", other)
        engine.start(node)
        eventually(lambda node=node: is_ready(node))

    for node in nodes:
        node.running.close()
    for node in nodes:
        engine.start(node)
    eventually(lambda: has_voters(3))
    check_available("moved")

    for count, node in enumerate(nodes, 4):
        engine.lose(node)
        engine.start(node)
        eventually(lambda count=count: has_voters(count))
        assert json.loads(coracle("members list -o json", node))["view"] == count
        check_available("replaced")
    coracle("health --wait 1m")


def test_the_compose_file(engine):
    needs("docker-compose")
    read = run("docker-compose", "-f", released("compose.yaml"), "config", "--format=json",
               env=os.environ | {"CORACLE_SECRET": SECRET})
    services = json.loads(read)["services"]
    assert {service["image"] for service in services.values()} == {engine.image}
    nodes = [Container(name, spec["environment"], spec["volumes"][0]["target"], spec["command"])
             for name, spec in services.items()]
    check_lifecycle(engine, nodes, lambda node: engine.exec(node, *services[node.name]["healthcheck"]["test"][1:]))


def variables(listed, fields):
    """Returns the environment variables, expanded as the kubelet expands them."""
    env = {}
    for variable in listed:
        match variable:
            case {"value": text}:
                env[variable["name"]] = re.sub(r"\$\((\w+)\)", lambda match: env[match[1]], text)
            case {"valueFrom": {"fieldRef": {"fieldPath": path}}}:
                env[variable["name"]] = fields[path]
            case {"valueFrom": {"secretKeyRef": {"name": "coracle", "key": "secret"}}}:
                env[variable["name"]] = SECRET
    return env


def test_the_stateful_set(engine):
    run("kubernetes-validate", "--strict", released("kubernetes.yaml"))
    [found] = (doc for doc in yaml.safe_load_all(released("kubernetes.yaml").read_text())
               if doc["kind"] == "StatefulSet")
    spec, pod = found["spec"], found["spec"]["template"]["spec"]
    [container], rights = pod["containers"], pod["securityContext"]
    assert (container["image"], f"{rights['runAsUser']}:{rights['runAsGroup']}") == (engine.image, engine.config["User"])
    nodes = [
        Container(f"{name}.{spec['serviceName']}.shop.svc",
                  variables(container["env"], {"metadata.name": name, "metadata.namespace": "shop"}),
                  container["volumeMounts"][0]["mountPath"], container["args"], rights["fsGroup"])
        for name in (f"{found['metadata']['name']}-{index}" for index in range(spec["replicas"]))
    ]

    def curl(*words):
        return engine.outside("curl", "-sS", "--fail-with-body", "--noproxy", "*", "-m", 5, *words)

    def is_ready(node):
        probes = [container[f"{kind}Probe"]["httpGet"] for kind in ["startup", "liveness", "readiness"]]
        return all(curl("-k", f"{get['scheme']}://{engine.addresses[node.name]}:{get['port']}{get['path']}")
                   for get in probes)

    check_lifecycle(engine, nodes, is_ready)

    # Connect as a client of the Kubernetes Service would.
    (engine.files / "ca.crt").write_text(engine.exec(nodes[0], "coracle", "authority", "show"))
    token = engine.exec(nodes[0], "coracle", "token", "create", "access", "app", "--role", "write")
    for address in engine.addresses.values():
        assert '"kv"' in eventually(lambda address=address: curl(
            "--cacert", engine.files / "ca.crt", "--resolve", f"coracle:7401:{address}", "--oauth2-bearer", token,
            "https://coracle:7401/v1/fsms"))


def test_the_image_does_all_that_needs_no_compiler_of_a_language(engine, home):
    node = Container("db", {"CORACLE_PEERS": "db", "CORACLE_ANNOUNCE": "db", "CORACLE_SECRET": SECRET}, "/var/lib/coracle")
    engine.start(node)
    assert os.stat(f"/proc/{node.pid}").st_uid != 0
    assert engine.exec(node, "coracle", "demo", "--exec", "-", input=DEMO).endswith("\ncoracle")
    engine.exec(node, "coracle", "new", "/tmp/counter", "--lang", "javascript")
    project = shutil.copytree(f"/proc/{node.pid}/root/tmp/counter", engine.files / "counter")
    home.link(engine.root / "usr/bin/coracle")
    for verb, total in [(["fsm", "create"], "2"), (["upgrade"], "22")]:
        home.coracle("build", at=project)
        engine.exec(node, "coracle", *verb, "counter", "/mnt/counter/counter.wasm")
        assert engine.exec(node, "coracle", "apply", "counter", "2") == total
        (project / "main.js").write_text((project / "main.js").read_text().replace("+= add", "+= 10 * add"))
