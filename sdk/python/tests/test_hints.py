import contextlib
import json
import socket
import subprocess
from pathlib import Path

import pytest

from switchyard_sdk import App
from switchyard_sdk._transport._http import Transport
from switchyard_sdk._transport._routes import MAX_QUEUES, Routes, partition_of
from switchyard_sdk.testing import server_program

VECTORS = json.loads((Path(__file__).parents[3] / "internal/test/conformance/testdata/partitions.json").read_text())


@pytest.fixture
def routes():
    """It knows the nodes a, b and c, and is at a."""
    routes = Routes(3, 0)
    for at, node in enumerate("abc"):
        routes.place(at, node)
    return routes


def test_partitions_are_those_of_the_server():
    assert [partition_of(v["id"], v["partitions"]) for v in VECTORS] == [v["partition"] for v in VECTORS]


def test_only_a_lone_plain_task_goes_by_its_id(routes):
    task, owners = {"id": VECTORS[-1]["id"]}, ["", "unknown"] + ["b"] * 62
    owners[VECTORS[-1]["partition"]] = "c"
    routes.hinted(0, "q", owners, 0)
    adds = [[task], [task, task], [task | {"key": "k"}], [task | {"unique": {}}], [{"id": "?"}]]
    assert [routes.choose("q", json.dumps({"tasks": tasks}).encode(), 0) for tasks in adds] == [2, 1, 1, 1, 1]
    assert (routes.choose("q", None, 0), routes.choose("other", None, 0)) == (1, 0)


def test_a_failed_address_must_wait_and_say_who_it_is(routes):
    assert not routes.hinted(0, "q", ["b"], 0)
    routes.leave(1, 0)
    assert routes.choose("q", None, 1000) == 0
    routes.place(1, "b")
    assert (routes.choose("q", None, 1), routes.choose("q", None, 6)) == (0, 1)


def test_addresses_are_asked_less_and_less_often(routes):
    assert [now for now in range(200) if routes.hinted(0, "q", ["unknown"], now)] == [0, 2, 6, 14, 30, 62, 122, 182]


def test_an_address_that_hints_only_at_itself_is_asked_again(routes):
    assert [routes.hinted(0, "q", owners, 0) for owners in (["a", "b", ""], ["a"])] == [False, True]


def test_hints_are_bounded(routes):
    for queue in range(MAX_QUEUES + 1):
        routes.hinted(0, str(queue), ["b"], 0)
    routes.hinted(0, "1", ["c"] * 65, 0)
    assert (routes.choose("0", None, 0), routes.choose("1", None, 0)) == (0, 1)


@pytest.fixture
def cluster(tmp_path, eventually):
    """The three nodes of a replica set, by their addresses."""
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(12)]
        free = [f"127.0.0.1:{s.getsockname()[1]}" for s in sockets]
    settings = {"CLUSTER_ID": "hints", "CLUSTER_SEEDS": ",".join(free[9:]), "BUCKET_COUNT": "4"}
    settings |= {"CLUSTER_BOOTSTRAP_REPLICA_SETS": "1", "CLUSTER_BOOTSTRAP_MEMBERS": "3"}
    with contextlib.ExitStack() as stack:
        nodes = {}
        for i in range(3):
            settings |= zip(("LISTEN", "ADMIN_LISTEN", "CLUSTER_LISTEN", "CLUSTER_GOSSIP"), free[i::3], strict=True)
            settings |= {"NODE_NAME": f"n{i}", "DATA_DIR": f"n{i}"}
            env = {"SWITCHYARD_" + name: value for name, value in settings.items()}
            command = [server_program(), "server", "--address-file", f"ready{i}"]
            nodes[free[i]] = node = stack.enter_context(subprocess.Popen(command, cwd=tmp_path, env=env))
            stack.callback(node.kill)
        eventually(lambda: len(list(tmp_path.glob("ready?"))) == 3 or any(node.poll() for node in nodes.values()))
        assert not any(node.poll() for node in nodes.values())
        yield nodes


@pytest.mark.filterwarnings("ignore:a test adds tasks")
def test_adds_find_the_owner_and_its_successor(cluster, eventually, monkeypatch):
    exchange, adds, asked = Transport._exchange, [], set()

    def record(self, at, method, path, *rest):
        if path == "/v1/server":
            asked.add(self)
        answer = exchange(self, at, method, path, *rest)
        if path.endswith(":add"):
            adds.append((self.settings.address.split(",")[at], "hint" in json.loads(answer)))
        return answer

    def owner(app):
        """Add tasks, and return where, if that has saved each of them a hop."""
        for _ in range(5):
            app.remote(kind="task")(lambda: ...).add()
        return set(adds[-5:]) == {(adds[-1][0], False)} and adds[-1][0]

    monkeypatch.setattr(Transport, "_exchange", record)
    monkeypatch.setattr("switchyard_sdk._transport._http.Routes", lambda addresses, _: Routes(addresses, 0))
    lone = [App(address=address, request_timeout=100) for address in cluster]
    addresses = [app.settings.address for app in sorted(lone, key=lambda app: bool(owner(app)))]  # The owner is last.
    deaf, app = (App(address=addresses, request_timeout=100, follow_hints=follow) for follow in (False, True))
    owner(deaf)
    first = eventually(lambda: owner(app))
    cluster[first].kill()
    cluster[first].wait()
    assert eventually(lambda: owner(app)) != first
    assert asked == {app.client.transport}
