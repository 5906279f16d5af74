"""The server's warnings about a queue reach the log."""


def test_a_setting_without_effect_gets_the_servers_warning(yard, app, caplog):
    app.queues.create("bursty", rate_burst=5)
    app.queues.update("bursty", rate_burst=None, drop_oldest=True)
    assert [text for text in caplog.messages if "bursty" in text] == [
        "queue bursty: rate_burst has no effect without rate_limit",
        "queue bursty: drop_oldest has no effect without max_length",
    ]
