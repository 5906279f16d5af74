import asyncio
import glob
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from datetime import UTC, datetime
from pathlib import Path

import django
import psycopg
import pytest
import snippets
from sqlalchemy import MetaData, NullPool, Table, create_engine, event
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, scoped_session, sessionmaker

from switchyard_sdk import (
    App,
    InvalidArguments,
    Retry,
    ServerError,
    Unique,
    _awaits,
    _strict,
    current_job,
    first_time,
    first_time_async,
)
from switchyard_sdk.testing import server_program

SCHEMA = (snippets.REPOSITORY / "outbox/schema.sql").read_text()
MIGRATIONS = snippets.REPOSITORY / "sdk/python/src/switchyard_sdk/django/outbox/migrations"
SCHEMAS = {"current": SCHEMA, "first": (MIGRATIONS / "0001_initial.sql").read_text()}
ODD = "'\"\\ %s :name $1 \0 é😀"


@pytest.fixture(scope="session")
def postgres():
    """The directory of a server's socket."""
    initdb = shutil.which("initdb") or max(glob.glob("/usr/lib/postgresql/*/bin/initdb"), default=None)
    if not initdb:
        (pytest.fail if os.environ.get("CI") else pytest.skip)("PostgreSQL is missing")
    with tempfile.TemporaryDirectory(dir="/tmp") as home:
        user = "nobody" if os.getuid() == 0 else None
        if user:
            shutil.chown(home, user)
        flags = "-U", "postgres", "-A", "trust", "-E", "UTF8", "--no-locale", "--no-sync"
        subprocess.run([initdb, "-D", "data", *flags], cwd=home, user=user, check=True)
        command = [Path(initdb).with_name("postgres"), "-D", "data", "-F", "-h", "", "-k", home]
        with subprocess.Popen(command, cwd=home, user=user) as server:
            yield home
            server.send_signal(signal.SIGQUIT)


@pytest.fixture
def url(postgres, eventually):
    """A database without the outbox."""
    url = f"postgresql://postgres@/postgres?host={postgres}"
    eventually(lambda: psycopg.pq.PGconn.ping(url.encode()) == psycopg.pq.Ping.OK)
    with psycopg.connect(url) as db:
        db.execute("DROP SCHEMA IF EXISTS switchyard_outbox, public CASCADE; CREATE SCHEMA public")
    return url


@pytest.fixture(params=SCHEMAS)
def db(url, request):
    with psycopg.connect(url, autocommit=True, row_factory=psycopg.rows.dict_row) as db:
        db.execute(SCHEMAS[request.param])
        yield db


@pytest.fixture
def relay(yard, db, url):
    with subprocess.Popen(
        [server_program(), "outbox", "relay"], env=yard.env | {"SWITCHYARD_OUTBOX_URL": url}
    ) as process:
        yield
        process.kill()


def echo(text: str) -> str:
    return text


def texts(db):
    rows = db.execute("SELECT payload FROM switchyard_outbox.tasks ORDER BY seq")
    return [row["payload"]["text"] for row in rows]


def with_driver(url, driver):
    return url.replace("postgresql", f"postgresql+{driver}", 1)


@pytest.mark.parametrize("driver", [None, "psycopg", "psycopg2"])
def test_tasks_and_marks_share_the_fate_of_their_transaction(app, db, url, driver):
    engine = driver and create_engine(with_driver(url, driver))
    opened = [Session(engine), engine.connect()] if engine else [psycopg.connect(url, cursor_factory=psycopg.RawCursor)]
    task = app.task(echo)
    for key, tx in enumerate(opened):
        with tx:
            for text, end in ("dropped", tx.rollback), (ODD, tx.commit):
                task.using(transaction=tx).add(text)
                assert first_time(tx, str(key))
                end()
            assert not first_time(tx, str(key))
    assert texts(db) == [ODD] * len(opened)
    assert list(app.queues.list()) == []


def test_a_task_keeps_its_cost_or_is_refused_by_an_older_schema(yard, app, db):
    task = app.task(echo).using(transaction=db, cost={"input_tokens": 2.5})
    if db.execute("SELECT switchyard_outbox.version()").fetchone()["version"] < 3:
        with pytest.raises(psycopg.Error, match="cost is unknown"):
            task.add("")
        return
    handle = task.add("")
    yard.drain(app, transaction=db)
    assert handle.info().cost == {"input_tokens": 2.5}


@pytest.mark.parametrize("driver", [None, "psycopg", "asyncpg"])
def test_so_they_do_in_coroutines(yard, app, db, url, driver):
    task = app.task(echo)

    async def main():
        engine = driver and create_async_engine(with_driver(url, driver))
        opened = [AsyncSession(engine), engine.connect()] if engine else [await psycopg.AsyncConnection.connect(url)]
        for key, tx in enumerate(opened):
            async with tx:
                for text, end in ("dropped", tx.rollback), (ODD, tx.commit):
                    [handle] = await app.add_many_async([task.using(transaction=tx).prepare(text)])
                    assert await first_time_async(tx, str(key))
                    await end()
                assert not await first_time_async(tx, str(key))
                with pytest.raises(InvalidArguments, match="_async"):
                    task.using(transaction=tx).add("")
                with pytest.raises(TimeoutError):
                    await handle.result_async(0.05)
                result, attempts = await asyncio.gather(handle.result_async(), yard.drain_async(app, transaction=tx))
                assert (result, len(attempts)) == (ODD, 1)
        if engine:
            await engine.dispose()

    asyncio.run(main())


@pytest.mark.parametrize("driver", ["psycopg", "psycopg2"])
@pytest.mark.parametrize(("count", "size", "queries"), [(2500, 1, 3), (4, 800_000, 2)])
def test_many_tasks_keep_their_order_in_few_queries(app, db, url, driver, count, size, queries):
    wanted = [f"{i}{ODD}".ljust(size) for i in range(count)]
    tasks = [app.task(echo), app.task(queue="other", kind="other")(echo)]
    sent = []
    with create_engine(with_driver(url, driver), poolclass=NullPool).begin() as tx:
        event.listen(tx, "before_cursor_execute", lambda *call: sent.append(call))
        handles = app.add_many(tasks[i % 2].using(transaction=tx).prepare(text) for i, text in enumerate(wanted))
    assert len(sent) == queries
    assert texts(db) == wanted
    rows = db.execute("SELECT queue, id::text FROM switchyard_outbox.tasks ORDER BY seq").fetchall()
    assert rows == [{"queue": handle.queue, "id": handle.id} for handle in handles]


def binds(*engines):
    return {Table(f"t{i}", MetaData()): engine for i, engine in enumerate(engines)}


@pytest.mark.parametrize("level", ["AUTOCOMMIT", "READ COMMITTED"])
@pytest.mark.parametrize("target", ["connection", "session", "binds"])
@pytest.mark.parametrize(
    ("driver", "is_async"), [("psycopg", False), ("psycopg2", False), ("psycopg", True), ("asyncpg", True)]
)
@pytest.mark.usefixtures("db")
def test_first_time_warns_if_sqlalchemy_commits_at_once(url, caplog, level, target, driver, is_async):
    _strict.warn.cache_clear()
    create = create_async_engine if is_async else create_engine
    engine = create(with_driver(url, driver), poolclass=NullPool).execution_options(isolation_level=level)
    session = AsyncSession if is_async else Session
    opener = {
        "connection": engine.connect,
        "session": lambda: session(engine),
        "binds": lambda: session(binds=binds(engine)),
    }[target]

    async def main():
        async with opener() as tx, tx.begin():
            assert await first_time_async(tx, "key")

    if is_async:
        asyncio.run(main())
    else:
        with opener() as tx, tx.begin():
            assert first_time(tx, "key")
    assert ("outside a transaction" in caplog.text) == (level == "AUTOCOMMIT")


@pytest.mark.parametrize("scoped", [False, True])
def test_a_session_with_binds_uses_its_postgresql(app, db, url, scoped):
    engine = create_engine(with_driver(url, "psycopg"), poolclass=NullPool)
    factory = sessionmaker(binds=binds(create_engine("sqlite://"), engine, engine))
    session = scoped_session(factory) if scoped else factory()
    task = app.task(echo).using(transaction=session)
    for text, end in ("dropped", session.rollback), ("kept", session.commit):
        task.add(text)
        assert first_time(session, "key")
        end()
    assert texts(db) == ["kept"]


def test_a_session_with_several_databases_must_name_one(db, url):
    class Base(DeclarativeBase): ...

    class Order(Base):
        __tablename__ = "orders"
        id: Mapped[int] = mapped_column(primary_key=True)

    one, other = (create_engine(with_driver(url, "psycopg"), poolclass=NullPool) for _ in range(2))
    with Session(binds={Base: one} | binds(other)) as session:
        with pytest.raises(InvalidArguments, match="several PostgreSQL binds"):
            first_time(session, "key")
        assert first_time(session.connection(bind_arguments={"mapper": Order}), "key")
    with pytest.raises(InvalidArguments, match="not sqlite"):
        first_time(Session(binds=binds(create_engine("sqlite://"))), "key")


@pytest.mark.usefixtures("relay")
def test_options_batches_and_failure_handlers_pass_the_relay(yard, app, db, eventually):
    @app.add_middleware
    def trace(prepared):
        prepared.headers["trace_id"] = "7"
        yield

    @app.task(queue="other", transaction=db)
    def join() -> list[str]:
        return app.results(current_job().parents)

    @app.task(on_failure=app.task(echo), max_attempts=1, transaction=db)
    def fail(text: str) -> None:
        raise ValueError(text)

    task = app.tasks["echo"].using(transaction=db, key="k", priority=1, retry=Retry(initial=2), timeout=90.5)
    with db.transaction():
        members = [task.using(delay=30).prepare(ODD), task.using(run_at=datetime.now(UTC)).prepare("b")]
        final = app.add_batch(members, then=join.prepare())
        task.using(member_of=task.using(batch_size=1).add("final"), fairness_key="f", fairness_weight=0.5).add("member")
        task.using(unique=Unique("u", mode="debounce", debounce=1), keep_completed=60, time_to_live=3600).add("u")
        fail.add("oh")
    eventually(lambda: not db.execute("SELECT 1 FROM switchyard_outbox.tasks").fetchall())
    assert db.execute("SELECT message FROM switchyard_outbox.rejected").fetchall() == []
    assert members[0].handle.info().headers == {"trace_id": "7"}
    assert sorted(a.verdict for a in yard.drain(app, allow_dead=True)) == ["completed"] * 7 + ["dead"]
    assert final.result() == [ODD, "b"]


def test_an_add_names_its_namespace_and_needs_no_server(db):
    App(namespace="shop", address="127.0.0.1:0").task(echo).using(transaction=db).add("")
    assert db.execute("SELECT options FROM switchyard_outbox.tasks").fetchone() == {"options": {"namespace": "shop"}}


def test_a_wait_gives_up_on_a_task_that_does_not_arrive(app, db, monkeypatch):
    handle = app.task(echo).using(transaction=db).add("")
    with pytest.raises(TimeoutError):
        handle.result(0.05)
    monkeypatch.setattr(_awaits, "_RELAY_TIMEOUT", 0.05)
    for wait in handle.result, lambda: asyncio.run(handle.result_async()):
        with pytest.raises(ServerError, match="outbox status"):
            wait()


def test_what_cannot_work_is_refused(yard, app, db):
    task = app.task(echo).using(transaction=db)
    for problem, call in {
        "got Engine": lambda: task.using(transaction=create_engine("sqlite://")),
        "not sqlite": lambda: task.using(transaction=Session(create_engine("sqlite://"))).add(""),
        "sticky_worker": lambda: task.using(sticky_worker="w"),
        "same `transaction`": lambda: app.add_many([task.prepare(""), task.using(transaction=None).prepare("")]),
        "unique": lambda: app.add_batch([task.using(unique="u").prepare("")], then=task.prepare("")),
        "blocks": lambda: asyncio.run(task.add_async("")),
        "open transaction": lambda: first_time(db, "key"),
        "text": lambda: task.add(1),
    }.items():
        with pytest.raises(InvalidArguments, match=problem):
            call()

    @app.task(max_attempts=1)
    def parent() -> None:
        current_job().steps.add("child", task.prepare(""))

    parent.add()
    assert "cannot have a `transaction`" in yard.drain(app, allow_dead=True)[0].error.message
    assert texts(db) == []


def test_a_missing_schema_gets_a_hint(app, url):
    task = app.task(echo)
    for tx in psycopg.connect(url), Session(create_engine(with_driver(url, "psycopg2"))):
        with pytest.raises(Exception, match="switchyard outbox sql"), tx:
            task.using(transaction=tx).add("")


@pytest.mark.usefixtures("relay")
def test_the_snippet_runs(yard, db, url, tmp_path):
    snippets.save("docs/python/python-frameworks.md", tmp_path)
    db.execute("CREATE TABLE accounts (id int, balance int)")
    yard.start_worker("credits:app", cwd=tmp_path, env={"DATABASE_URL": url})
    subprocess.run([sys.executable, "credits.py"], cwd=tmp_path, env=yard.env | {"DATABASE_URL": url}, check=True)
    assert db.execute("SELECT balance FROM accounts").fetchall() == [{"balance": 100}]


def test_the_migration_of_django_has_the_schema():
    frozen = MIGRATIONS / "0003_costs.sql"
    assert frozen.read_text() == SCHEMA, "copy version 3 over; a later version needs a migration of its own"


DJANGO = """
import asyncio, django, pytest
django.setup()
from django.core.management import call_command
from django.db import ProgrammingError, connection, transaction
from shop.tasks import *
from switchyard_sdk import InvalidArguments, first_time
from switchyard_sdk.django._api import TaskResultDoesNotExist
from switchyard_sdk.testing import Yard

@task
def parent():
    current_job().steps.gather("child", [sdk_task(welcome).prepare("child")])
    sdk_task(welcome).add("awaited").result()
    welcome.enqueue("later")

@task(on_commit=False)
def audit(): ...

with Yard() as yard:
    with pytest.raises(ProgrammingError, match="INSTALLED_APPS"):
        welcome.enqueue("early")
    call_command("migrate")
    call_command("migrate", database="lite")
    with pytest.raises(InvalidArguments, match="open transaction"):
        first_time(True, "key")
    with transaction.atomic():
        assert [first_time(True, "key"), first_time("default", "key")] == [True, False]
        kept = welcome.enqueue("100%")
        with transaction.atomic():
            dropped = welcome.enqueue("dropped")
            audit.enqueue()
            transaction.set_rollback(True)
        found = welcome.get_result(kept.id)
        assert (found.status, found.args) == ("READY", ["100%"])
        with pytest.raises(TaskResultDoesNotExist):
            dropped.refresh()
        assert len(yard.drain()) == 2
        kept.refresh()
        assert kept.return_value == "sent to 100%"

    asyncio.run(sdk_task(parent).add_async())
    assert sum(a.verdict == "completed" for a in yard.drain()) == 4

    rejected = welcome.enqueue("big")
    connection.cursor().execute('''WITH t AS (DELETE FROM switchyard_outbox.tasks RETURNING *)
        INSERT INTO switchyard_outbox.rejected (seq, created_at, id, bytes, queue, kind, payload, reason, message)
        SELECT seq, created_at, id, bytes, queue, kind, payload, 'PAYLOAD_TOO_LARGE', 'big' FROM t''')
    rejected.refresh()
    assert (rejected.status, rejected.errors[0].traceback) == ("FAILED", "big (PAYLOAD_TOO_LARGE)")
"""


@pytest.mark.usefixtures("url")
@pytest.mark.parametrize("without", ["psycopg", "psycopg2"])
def test_django_enqueues_in_its_transaction(postgres, tmp_path, without):
    snippets.save("docs/python/python-frameworks.md", tmp_path)
    databases = {
        "default": {
            "ENGINE": "django.db.backends.postgresql",
            "HOST": postgres,
            "USER": "postgres",
            "NAME": "postgres",
        },
        "lite": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"},
    }
    settings, tasks = tmp_path / "settings.py", tmp_path / "shop/tasks.py"
    settings.write_text(f"{settings.read_text()}DATABASES = {databases}")
    if django.VERSION < (6,):
        tasks.write_text(tasks.read_text().replace("django.tasks", "django_tasks"))
    program = f"import sys; sys.modules[{without!r}] = None{DJANGO}"
    env = os.environ | {"DJANGO_SETTINGS_MODULE": "outbox_settings"}
    assert subprocess.call([sys.executable, "-c", program], cwd=tmp_path, env=env) == 0
