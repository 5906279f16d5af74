import socket
import subprocess
import sys
from pathlib import Path

import pytest

from switchyard_sdk import App, InvalidArguments, ServerError, Settings, Unavailable
from switchyard_sdk._config import Address, addresses
from switchyard_sdk.testing import server_program


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("a", [Address("a", 7480, False, "")]),
        ("a:1, [::1]:2", [Address("a", 1, False, ""), Address("::1", 2, False, "")]),
        ("https://a/queue/", [Address("a", 443, True, "/queue")]),
    ],
)
def test_addresses_are_read(text, expected):
    assert addresses(Settings(address=text)) == expected


@pytest.mark.parametrize("text", ["a:port", "a:1,", "redis://a", "http://ann:secret@a", "a:1 b:1", "a:99999"])
def test_a_wrong_address_is_refused_without_showing_a_password(text):
    with pytest.raises(InvalidArguments, match="is not HOST:PORT") as raised:
        addresses(Settings(address=text))
    assert "secret" not in str(raised.value)


def test_an_add_without_a_server_says_what_to_do():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        prepared = App(address=f"127.0.0.1:{closed.getsockname()[1]}", request_timeout=0.1).task(lambda: 0).prepare()
        with pytest.raises(Unavailable, match="switchyard dev") as raised, pytest.warns(match="fixture `yard`"):
            prepared.add()
    assert raised.value.task_id == prepared.handle.id


def test_an_add_without_a_tls_server_does_not_suggest_a_development_server():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        task = App(address=f"https://127.0.0.1:{closed.getsockname()[1]}", request_timeout=0.1).task(lambda: 0)
        with pytest.raises(Unavailable, match="uses TLS") as raised, pytest.warns(match="fixture `yard`"):
            task.prepare().add()
    assert "switchyard dev" not in str(raised.value)


@pytest.fixture
def secure(tmp_path, eventually):
    """The settings for a server that wants TLS, a client certificate and a key."""

    def switchyard(*arguments, **env):
        return subprocess.check_output([server_program(), *arguments], cwd=tmp_path, text=True, env=env)

    for arguments in (["ca"], ["node", "n1", "127.0.0.1"], ["client", "shop"]):
        switchyard("cert", *arguments)
    file = tmp_path / "address"
    tls = {"SWITCHYARD_TLS_CERT": "n1.pem", "SWITCHYARD_TLS_KEY": "n1-key.pem", "SWITCHYARD_TLS_CA": "ca.pem"}
    flags = "--memory", "--exit-with-parent", "--listen", "127.0.0.1:0", "--address-file", file
    with subprocess.Popen([server_program(), "dev", *flags], cwd=tmp_path, env=tls) as server:
        try:
            eventually(lambda: file.exists() or server.poll())
            settings = {"address": file.read_text().strip(), "ca": tmp_path / "ca.pem"}
            settings |= {"client_cert": tmp_path / "shop.pem", "client_key": tmp_path / "shop-key.pem"}
            key = switchyard("access", "bootstrap", **{f"SWITCHYARD_{k.upper()}": v for k, v in settings.items()})
            yield settings, key.strip()
        finally:
            server.kill()


def test_tls_and_credentials(secure, tmp_path, eventually):
    settings, key = secure
    (tmp_path / "key").write_text(key + "\r\n", "utf-8-sig")

    def add(**more):
        return App(**settings | more).remote(kind="double")(lambda n: ...).add(2)

    for wrong, reason in [
        ({"api_key": "wrong"}, "UNAUTHENTICATED"),
        ({"ca": None}, "SWITCHYARD_CA"),
        ({"api_key": "a\nb"}, "UNAUTH"),
    ]:
        with pytest.raises(ServerError, match=reason):
            add(**wrong)
    handles = [add(api_key=key), add(token=lambda: key), add(api_key_file=tmp_path / "key")]
    env = {f"SWITCHYARD_{name.upper()}": value for name, value in {**settings, "api_key": key}.items()}
    command = [sys.executable, "-m", "switchyard_sdk", "work", "workers:app"]
    with subprocess.Popen(command, env=env, cwd=Path(__file__).parent) as worker:
        try:
            assert [handle.result() for handle in handles] == [4, 4, 4]
        finally:
            worker.terminate()
    assert worker.returncode == 0


def test_a_key_file_is_read_again_when_its_key_is_refused(secure, tmp_path):
    settings, key = secure
    (file := tmp_path / "key").write_text("old")
    app = App(**settings, api_key_file=file)
    assert app.client.transport.credential() == "old"
    file.write_text(key)
    assert list(app.queues.list()) == []


def test_a_forked_process_keeps_the_credentials_while_their_files_are_broken(secure, tmp_path):
    settings, key = secure
    (file := tmp_path / "key").write_text(key)
    app = App(**settings, api_key_file=file)
    assert list(app.queues.list()) == []
    for broken in file, settings["ca"]:
        broken.write_text("")
    app.client.pid = 0  # as after a fork
    assert list(app.queues.list()) == []


def test_importing_loads_neither_http_nor_asyncio():
    code = "import sys, switchyard_sdk; print({'asyncio', 'ssl', 'http.client'} & set(sys.modules))"
    assert subprocess.check_output([sys.executable, "-c", code], text=True) == "set()\n"
