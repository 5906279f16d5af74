import importlib
import uuid

import snippets
from fastapi.testclient import TestClient


def test_the_example_shows_progress_and_the_result(yard, monkeypatch):
    monkeypatch.syspath_prepend(snippets.REPOSITORY / "examples/fastapi")
    reports = importlib.import_module("reports")
    yard.start_worker("reports:yard")
    with TestClient(reports.web) as web:
        assert "<progress" in web.get("/").text
        slow, quick = (web.post("/reports", params={"year": 2028, "pause": pause}).json() for pause in (4, 0.2))
        events = web.get(f"/reports/{quick}/events").text
        assert events.startswith("event: progress")
        assert events.endswith("event: end\ndata:\n\n")
        assert "February,29\n" in web.get(f"/reports/{quick}").text
        assert web.delete(f"/reports/{slow}").json() is True
        assert web.get(f"/reports/{slow}").text == "The report is cancelled."
        assert web.get(f"/reports/{uuid.uuid4()}/events").status_code == 404
