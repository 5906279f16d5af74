import logging

import pytest

from switchyard_sdk import App, InvalidArguments, NotRetryable, Retry, TaskFailed, current_job
from switchyard_sdk.values import Encryption, Offload

KEYS = "test:" + "A" * 43 + "="


def test_a_retry_restarts_the_stream_of_a_coroutine(yard, codecs):
    app = App(value_codecs=codecs)

    @app.task
    async def chat():
        job = current_job()
        for token in "ab":
            await job.stream("answer").write_async(token)
        if job.attempt == 1:
            raise ConnectionError

    handle = chat.add()
    yard.drain()
    expected = [("a", 1, False), ("b", 1, False), ("a", 2, True), ("b", 2, False)]
    assert [(entry.value, entry.attempt, entry.restarted) for entry in handle.stream("answer")] == expected


def test_a_flood_loses_only_the_oldest_entries_and_says_so(app, yard):
    @app.task
    def flood():
        for i in range(100):
            current_job().stream("answer").write([i, "x" * 60_000])

    handle = flood.add()
    yard.drain()
    entries = list(handle.stream("answer"))
    assert entries[0].dropped > 0
    assert [entry.value[0] for entry in entries] == list(range(entries[0].dropped, 100))


def test_misuse_of_a_stream_is_loud(app, yard, caplog):
    kept = []

    @app.task
    def chat():
        kept.append(current_job().stream("answer"))
        kept[-1].write("a")
        with pytest.raises(InvalidArguments):
            kept[-1].write(object())
        with pytest.raises(InvalidArguments):
            current_job().stream("")

    handle = chat.add()
    yard.drain()
    with pytest.raises(InvalidArguments, match="has returned"):
        kept[0].write("late")
    with pytest.raises(InvalidArguments, match="cursor"):
        list(handle.stream("answer", "1"))
    assert list(handle.stream("anser")) == []
    assert 'but it has ["answer"]' in caplog.text


def test_encoded_errors_keep_their_classes_and_details_but_are_not_printed(yard, caplog):
    caplog.set_level(logging.INFO)
    app = App(value_codecs=[Encryption(KEYS)], encode_logs_and_errors=True)
    seen = []

    def decline():
        raise KeyError("quince")

    @app.task
    def charge():
        job = current_job()
        job.log("quince")
        try:
            job.steps.using(max_attempts=1, retry=Retry(0)).run("card", decline)
        except KeyError as error:
            seen.append(str(error))
        job.steps.sleep("nap", 60)
        raise NotRetryable("quince", type="Declined", details={"card": "quince" * 600})

    handle = charge.add()
    attempts = yard.drain(allow_dead=True, task_logs=True)
    assert seen == ["step \"card\": 'quince'"] * 2
    assert attempts[-1].error.message == handle.steps()[0].error.strip("'") == next(handle.log()).text == "quince"
    with pytest.raises(TaskFailed, match="Declined: quince") as failed:
        handle.result()
    assert failed.value.details == {"card": "quince" * 600}
    assert "in charge" in failed.value.stack
    assert "quince" not in caplog.text + repr(App().handle(handle.queue, handle.id).info())


def test_an_encoded_error_fits_what_an_older_server_keeps(yard, hide_feature):
    app = App(value_codecs=[Encryption(KEYS)], encode_logs_and_errors=True)
    hide_feature("encoded_errors")

    @app.task
    def charge():
        raise NotRetryable("é" * 9000)

    handle = charge.add()
    yard.drain(allow_dead=True)
    assert len(App().handle(handle.queue, handle.id).info().error_parts.details.json) <= 4096
    assert handle.info().error_parts.message.startswith("ééé")


def test_encoding_logs_and_errors_needs_a_codec_that_can(tmp_path):
    for codecs in [], [Offload.directory(tmp_path)]:
        with pytest.raises(InvalidArguments, match="encrypts"):
            App(value_codecs=codecs, encode_logs_and_errors=True)
