"""Encrypted and offloaded values."""

import asyncio
import base64
import enum
import json
import threading

import msgspec
import psycopg
import pydantic
import pytest
import snippets
import test_transactions

from switchyard_sdk import App, BatchItem, InvalidArguments, NotRetryable, Retry, ServerError, _wire, current_job
from switchyard_sdk.steps import _digests
from switchyard_sdk.values import Encryption, InvalidEnvelope, Offload, Tenants, ValueInfo, ValueUnavailable

VECTORS = json.loads((snippets.REPOSITORY / "internal/test/conformance/testdata/envelopes.json").read_bytes())
BOTH = VECTORS["keys"]
NEW, OLD = BOTH.split(",")
SECRET = "top-secret"
postgres = test_transactions.postgres
url = test_transactions.url


def encrypting(keys=OLD, *more, refuse_plain=False):
    return App(strict=True, value_codecs=[Encryption(keys, refuse_plain), *more])


def in_memory(store, **options):
    return Offload(store.__setitem__, store.__getitem__, **options)


def echo_of(app, **options):
    @app.task(keep_completed=3600, **options)
    def echo(value=None, other=None):
        return value

    return echo


@pytest.mark.parametrize("vector", VECTORS["values"], ids=lambda vector: vector["name"])
@pytest.mark.parametrize("as_bytes", [False, True])
def test_the_shared_vectors_decode(vector, as_bytes):
    store = {name: base64.b64decode(data) for name, data in VECTORS["store"].items()}
    data = msgspec.json.encode(vector["stored"])
    stored = _wire.Value(payload=data) if as_bytes else _wire.Value(msgspec.Raw(data))
    codecs = [Encryption(BOTH, tenants=Tenants(VECTORS["tenants"].get)), in_memory(store)]
    value = App(value_codecs=codecs)._codecs.decode_or_defer(stored, "payload")
    if "error" in vector:
        assert type(value.error).__name__ == vector["error"]
    else:
        assert bytes(value.data()) == vector["data"].encode()
        assert (value.text is not None) == (vector["format"] == "text")


def test_digests_match_the_shared_vectors():
    codecs = encrypting(BOTH)._codecs
    signal = VECTORS["signal"]
    stored = codecs.encode_signal(
        signal["name"], msgspec.Raw(signal["json"]), ValueInfo("signal", id=signal["task"].upper())
    )
    assert json.loads(bytes(stored))[1]["digests"] == signal["digests"]
    plain = VECTORS["child"]["plain"]
    new, old = VECTORS["child"]["keyed"]
    assert [_digests.keyed(codecs, [plain], recorded) for recorded in ([], [old], [plain])] == [[new], [old], [plain]]
    with pytest.raises(ValueUnavailable):
        _digests.keyed(encrypting(NEW)._codecs, [plain], [old])


@pytest.mark.parametrize(("above", "version"), [(0, 1), (10_000, 1), (10_000, 2)])
@pytest.mark.parametrize("restart", [False, True])
def test_no_value_reaches_the_server_or_the_store_readable(yard, monkeypatch, above, version, restart):
    store = {}
    sent = []
    heard = []
    app = App(strict=True, value_codecs=[Encryption(OLD, True, version=version), in_memory(store, above=above)])
    transport = type(app.client.transport)
    exchange = transport._exchange
    monkeypatch.setattr(transport, "_exchange", lambda *args: sent.append(args[4] or b"") or exchange(*args))
    echo = echo_of(app)
    app.on_outcome(lambda job, outcome: heard.append((job.kind, outcome.result)))

    @app.task
    async def flow(value: str, again: bool = True) -> list[str]:
        job = current_job()
        steps = job.steps
        if again:
            await steps.continue_as_new_async(value, False)
        if not job.checkpoint():
            await job.save_checkpoint_async(value)
        got = [job.checkpoint(str), await steps.run_async("alone", str, value)]
        got += await asyncio.gather(*(steps.run_async(name, str, value) for name in "ab"))
        got += await steps.gather_async("children", [echo.prepare(value)])
        await steps.add_async("add", echo.prepare(value))
        return [*got, await steps.receive_async("signal"), (await steps.next_message_async("next", "message")).value]

    @app.task
    def mourn(value: str):
        return [value, current_job().failed.args]

    @app.task(on_failure=mourn)
    def doomed(value: str):
        raise NotRetryable

    @app.task
    def collect():
        return app.results(current_job().parents)

    @app.batch_task
    def together(items):
        return [item.payload for item in items]

    app.schedule("daily", echo.prepare(SECRET), every=86400)
    yard.put_schedules(app)
    fired = app.queues.run_schedule("default", "daily")
    handle = asyncio.run(flow.add_async(SECRET))
    handle.send("message", SECRET)
    final = app.add_batch([echo.prepare(SECRET), together.prepare(SECRET)], then=collect.prepare())
    doomed.add(SECRET)
    yard.drain(app, allow_dead=True, restart_after_steps=restart)
    assert {step.value for step in handle.steps()} == {SECRET, None}
    handle.signal("signal", SECRET)
    yard.drain(app)

    assert asyncio.run(handle.result_async()) == [SECRET] * 7
    assert [fired.result(), *final.result()] == [SECRET] * 3
    assert ("mourn", [SECRET, {"value": SECRET}]) in heard
    views = [next(app.queues.schedules())["spec"]["task"]["json"], yard.added(doomed)[0].args]
    views += [dict(fired.info())["args"], next(app.queues.tasks("default", states="dead")).decode()]
    assert views == [{"value": SECRET}] * 4
    assert SECRET.encode() not in b"".join([*sent, *store.values()])
    assert bool(store) == (above == 0)


def test_the_outbox_holds_envelopes(yard, url):

    app = encrypting(OLD, in_memory({}))
    echo = echo_of(app)

    async def add():
        async with await psycopg.AsyncConnection.connect(url) as db:
            task = echo.using(transaction=db)
            return [await task.add_async(SECRET), *await app.add_many_async([task.prepare(SECRET)])]

    with psycopg.connect(url, autocommit=True) as db:
        db.execute(test_transactions.SCHEMA)
        task = echo.using(transaction=db)
        handles = [task.add(SECRET), *app.add_many([task.prepare(SECRET)]), *asyncio.run(add())]
        assert [row[0][0] for row in db.execute("SELECT payload FROM switchyard_outbox.tasks")] == ["$switchyard"] * 4
        yard.drain(app, transaction=db)
    assert app.results(handles) == [SECRET] * 4


@pytest.mark.parametrize("was_plain", [False, True])
@pytest.mark.parametrize("redriven", [False, True])
def test_reordered_children_keep_their_results_across_a_rotation(yard, was_plain, redriven):
    def declare(app, names, broken):
        @app.task
        def child(name: str) -> str:
            if name == broken:
                raise NotRetryable
            return name

        @app.task
        def parent() -> list[str]:
            results = current_job().steps.gather("all", map(child.prepare, names))
            current_job().steps.receive("go")
            return results

        return parent

    before = declare(App() if was_plain else encrypting(OLD), "abc", "a" if redriven else "")
    after = declare(encrypting(BOTH), "cab", "")
    handle = after.handle(before.add().id)
    yard.drain(before.app, allow_dead=redriven)
    if redriven:
        after.app.queues.redrive("default", [handle.id])
    handle.signal("go")
    yard.drain(after.app, allow_dead=redriven)
    assert handle.result(0) == list("cab")


def test_a_signal_can_be_repeated_across_a_rotation(yard):
    handle = echo_of(encrypting(OLD)).add()
    handle.signal("paid", 1)
    rotated = encrypting(BOTH).handle(handle.queue, handle.id)
    rotated.signal("paid", 1)
    with pytest.raises(ServerError):
        rotated.signal("paid", 2)


@pytest.mark.parametrize("refuse", [False, True])
def test_a_plain_backlog_runs_unless_it_is_refused(yard, refuse):
    echo_of(App()).add(1)
    [attempt] = yard.drain(echo_of(encrypting(refuse_plain=refuse)).app, allow_dead=True)
    assert (attempt.verdict, attempt.error and attempt.error.type) == (
        ("dead", "InvalidEnvelope") if refuse else ("completed", None)
    )


@pytest.mark.parametrize(("reader", "cause"), [(App, "no value_codecs"), (lambda: encrypting(NEW), "'k1'")])
def test_a_worker_without_the_key_neither_runs_nor_kills_a_task(yard, reader, cause):
    echo = echo_of(encrypting())
    handles = [echo.using(max_attempts=n, retry=Retry(600)).add(n) for n in (1, 2)]
    attempts = {a.job.max_attempts: a for a in yard.drain(echo_of(reader()).app, skip_delays=False)}
    assert (attempts[1].verdict, attempts[1].delay) == ("released", 10)
    assert (attempts[2].verdict, attempts[2].error.type) == ("failed", "ValueUnavailable")
    assert cause in attempts[2].error.message
    yard.drain(echo.app)
    assert echo.app.results(handles) == [1, 2]


@pytest.mark.parametrize("annotation", [list[str], tuple[str, int]])
def test_a_worker_without_codecs_takes_no_envelope_for_a_list(yard, app, annotation):
    def single(values: annotation = ()): ...

    def several(items: list[BatchItem[annotation]]): ...

    for task in app.task(single), app.batch_task(several):
        echo_of(encrypting(), kind=task.kind).add()
    assert {a.error.type for a in yard.drain(app, skip_delays=False)} == {"ValueUnavailable"}


@pytest.mark.parametrize(("keys", "error"), [(NEW, ValueUnavailable), ("k1" + NEW[2:], InvalidEnvelope)])
def test_an_unreadable_value_hides_no_state(yard, keys, error):
    echo = echo_of(encrypting())
    reader = encrypting(keys)
    handle = reader.handle("default", echo.add(1).id)
    echo.handle(handle.id).signal("note", 1)
    assert [bool(one.value_error) for one in (*handle.steps(), *reader.queues.tasks("default"))] == [True, True]
    yard.drain(echo.app)
    info = handle.info()
    assert info.state == "completed"
    assert not dict(info).keys() & {"args", "result"}
    for read in info.decode, info.result.decode, handle.result:
        with pytest.raises(error):
            read()


def test_a_lookalike_comes_back_unchanged(yard):
    echo = echo_of(App(value_codecs=[in_memory({})]))
    lookalike = VECTORS["values"][0]["stored"]
    handle = echo.add(lookalike)
    yard.drain(echo.app)
    assert handle.result() == lookalike


@pytest.mark.parametrize("annotation", [dict[str, enum.StrEnum("Colour", "red")], dict[str, pydantic.PositiveInt]])
def test_validation_errors_quote_no_values(yard, annotation):
    app = encrypting()
    bad = {SECRET: SECRET}

    @app.task
    def takes(value: annotation): ...

    @app.task
    def returns() -> annotation:
        return bad

    echo_of(encrypting(), kind="takes").add(bad)
    returns.add()
    app.task(kind="step")(lambda: current_job().steps.run("step", returns.fn)).add()
    app.task(kind="adds", max_attempts=1)(lambda: takes.add(bad)).add()
    attempts = yard.drain(app, allow_dead=True)
    assert [a.verdict for a in attempts] == ["dead"] * 4
    assert SECRET not in repr([a.error for a in attempts])


def test_a_slow_store_neither_blocks_the_loop_nor_reorders_a_key(yard):
    proceed = threading.Event()
    echo = echo_of(App(value_codecs=[Offload(lambda *_: proceed.wait(), bytes)]))

    async def main():
        keyed = asyncio.gather(*(echo.using(key="k").add_async(value) for value in ("x" * 50_000, "small")))
        for _ in range(3):
            await echo.using(key="other").add_async()
        assert {task.key for task in echo.app.queues.tasks("default")} == {"other"}
        proceed.set()
        await keyed

    asyncio.run(main())


def test_small_adds_stay_behind_a_large_one_with_their_key_even_if_one_is_refused(yard):
    app = encrypting()
    app.queues.create("default", ordered=True)
    lengths = []
    measure = app.task(kind="measure")(lambda value: lengths.append(len(value))).using(key="k")

    async def main():
        sizes = (600_000, 1, 2, 1_200_000, 3, 4)
        await asyncio.gather(*(measure.add_async("x" * size) for size in sizes), return_exceptions=True)

    for _ in range(5):
        asyncio.run(main())
    yard.drain(app)
    assert lengths == [600_000, 1, 2, 3, 4] * 5


def test_a_store_that_fails_is_no_failure_of_a_step(yard):
    app = App(value_codecs=[Offload(lambda *_: 1 / 0, bytes)])
    steps = app.task(kind="steps")(lambda: current_job().steps.run("big", lambda: "x" * 50_000))
    handle = steps.add()
    assert yard.drain(app, skip_delays=False)[0].error.type == "ValueUnavailable"
    assert not any(step.error for step in handle.steps())


def test_an_oversized_result_points_to_the_guide(yard):
    for app in App(), encrypting(), App(value_codecs=[in_memory({}, max_bytes=1 << 20)]):
        app.task(kind="big")(lambda: "x" * 2_000_000).add()
        [attempt] = yard.drain(app, allow_dead=True)
        assert attempt.error.type == "ResultTooLarge"
        assert "docs/guides/values.md" in attempt.error.message


def test_a_store_that_does_not_do_its_work_fails_loudly():
    async def later(*_): ...

    with pytest.raises(InvalidArguments, match="plain function"):
        Offload(later, bytes)
    with pytest.raises(ValueUnavailable, match="coroutine"):
        Offload(lambda *args: later(*args), bytes, above=0).encode(b"x")
    for get, problem in (lambda _: None, "returned None"), (str, "str, not bytes"), (lambda _: later(), "coroutine"):
        with pytest.raises(ValueUnavailable, match=problem):
            Offload(print, get).decode(b"0" * 64)
    stuck = threading.Event()
    with pytest.raises(ValueUnavailable, match="not returned within"):
        Offload(lambda *_: stuck.wait(), bytes, above=0, timeout=0.01).encode(b"x")
    stuck.set()


class NoSuchKey(Exception):
    def __init__(self, code):
        self.response = {"Error": {"Code": code}}


@pytest.mark.parametrize(
    ("error", "missing"),
    [
        (FileNotFoundError("no complete copy"), True),
        (FileNotFoundError(2, "No such file", "values/" + "0" * 64), True),
        (KeyError("0" * 64), True),
        (NoSuchKey("NoSuchKey"), True),
        (FileNotFoundError(2, "No such file", "credentials"), False),
        (KeyError("BUCKET"), False),
        (NoSuchKey("NoSuchBucket"), False),
        (ConnectionError(), False),
    ],
    ids=repr,
)
def test_only_an_error_about_the_value_says_that_it_is_gone(error, missing):
    def get(name):
        raise error

    with pytest.raises(ValueUnavailable) as raised:
        Offload(print, get).decode(b"0" * 64)
    assert ("no longer has" in str(raised.value)) == missing


def test_a_lost_payload_ends_its_task_and_its_ordered_group_goes_on(yard):
    store = {}
    app = encrypting(OLD, in_memory(store, above=1000))
    app.queues.create("default", ordered=True, skip_dead=True)
    mourned = []
    mourn = app.task(kind="mourn")(lambda: mourned.append((current_job().failed.type, current_job().failed.args)))
    echo = echo_of(app, max_attempts=1, key="k", on_failure=mourn)
    lost = echo.add("x" * 2000)
    behind = echo.add("small")
    store.clear()
    yard.drain(app, skip_delays=False)
    assert lost.info().state == "delayed"
    yard.advance(24 * 3600)
    yard.drain(app, allow_dead=True)
    assert (lost.info().state, behind.result(), mourned) == ("dead", "small", [("ValueUnavailable", None)])


@pytest.mark.parametrize("keys", ["", OLD[3:], OLD[:-2], f"{OLD},{OLD}", f"{OLD[3:]}:k1", OLD.encode()])
@pytest.mark.parametrize("make", [Encryption, Encryption.from_file])
def test_bad_keys_are_refused_and_never_quoted(make, keys):
    with pytest.raises(InvalidArguments) as raised:
        make(keys)
    assert OLD[3:20] not in str(raised.value)


def test_bad_lists_of_codecs_are_refused():
    key = Encryption(f"\ufeff# a, b\r\n k1 : {OLD[3:]} ,\n")
    for codecs in key, [key, key], [in_memory({}), key], [Encryption], [OLD]:
        with pytest.raises(InvalidArguments):
            App(value_codecs=codecs)


def test_a_slow_value_does_not_keep_its_batch_from_the_handler(yard):
    store = {}
    called = threading.Event()
    app = App(value_codecs=[Offload(store.__setitem__, lambda name: called.wait(120) and store[name], above=1000)])

    @app.batch_task()
    def measure(items):
        called.set()
        return [len(item.payload) for item in items]

    handles = app.add_many(map(measure.prepare, ["x" * 2000, "x"]))
    yard.drain(app)
    assert app.results(handles) == [2000, 1]


def test_a_direct_call_gathers_from_a_batch_handler_without_codecs():
    app = App(strict=True, value_codecs=[Encryption("k:" + "A" * 43 + "=", refuse_plain=True)])
    double = app.batch_task(kind="double")(lambda items: [2 * item.payload for item in items])

    @app.task
    def parent():
        return current_job().steps.gather("both", [double.prepare(1), double.prepare(2)])

    assert parent() == [2, 4]
