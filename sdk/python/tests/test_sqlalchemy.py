import asyncio
import subprocess
import sys

import pytest
import snippets
from sqlalchemy import create_engine, text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from switchyard_sdk import BatchError, InvalidArguments


@pytest.fixture
def ship(app):
    return app.task(kind="ship")(lambda order: None)


@pytest.mark.parametrize("make", [Session, lambda engine: scoped_session(sessionmaker(engine))])
@pytest.mark.parametrize(
    ("script", "added"),
    [
        ("a", ""),
        ("a commit", "a"),
        ("a rollback b commit", "b"),
        ("a close commit", ""),
        ("a ( b ) c", ""),
        ("a ( b ) rollback commit", ""),
        ("a ( b undo c commit", "ac"),
        ("( a ( b ) undo c commit", "c"),
        ("( a ( b undo ) commit", "a"),
        ("a ( b commit commit", "ab"),
    ],
)
def test_only_what_is_committed_is_added(yard, ship, make, script, added):
    session, savepoints = make(create_engine("sqlite://")), []
    steps = {"commit": session.commit, "rollback": session.rollback, "close": session.close}
    steps["("] = lambda: savepoints.append(session.begin_nested())
    steps |= {")": lambda: savepoints.pop().commit(), "undo": lambda: savepoints.pop().rollback()}
    for step in script.split():
        steps[step]() if step in steps else ship.using(on_commit=session).add(step)
    assert "".join(prepared.args["order"] for prepared in yard.added()) == added


def test_an_async_session_adds_when_it_commits(yard, ship):
    async def main():
        engine = create_async_engine("sqlite+aiosqlite://")
        async with AsyncSession(engine) as session, session.begin():
            await session.execute(text("select 1"))
            handle = await ship.using(on_commit=session).add_async(1)
            assert yard.added() == []
        await engine.dispose()
        return handle

    assert asyncio.run(main()).info().state == "ready"


def test_a_refusal_is_raised_and_spares_the_other_tasks(yard, ship):
    session = Session(create_engine("sqlite://"))
    ship.using(on_commit=session, key="k" * 999).add(1)
    ship.using(on_commit=session).add(2)
    with pytest.raises(BatchError, match="INVALID_KEY"):
        session.commit()
    assert ([p.args["order"] for p in yard.added()], session.scalar(text("select 1"))) == ([2], 1)


def test_an_engine_is_no_session(ship):
    with pytest.raises(InvalidArguments, match="expected a session"):
        ship.using(on_commit=create_engine("sqlite://")).add(1)


def test_the_snippet_runs(yard, tmp_path):
    snippets.save("docs/python/python-frameworks.md", tmp_path)
    assert subprocess.call([sys.executable, "orders.py"], cwd=tmp_path, env=yard.env) == 0
