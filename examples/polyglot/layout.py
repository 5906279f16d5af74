"""The Python worker. It finds a place for each word on a spiral."""

import math
from dataclasses import dataclass

from switchyard_sdk import App, current_job

app = App()


@dataclass
class Count:
    text: str
    count: int


@dataclass
class Word(Count):
    width: float
    height: float
    x: float = 0  # of the centre
    y: float = 0

    def overlaps(self, other: Word) -> bool:
        return (
            2 * abs(self.x - other.x) < self.width + other.width + 12
            and 2 * abs(self.y - other.y) < self.height + other.height
        )


@app.task(queue="layouts")
def layout(words: list[Count]) -> list[Word]:
    """The most frequent word comes first."""
    job = current_job()
    placed: list[Word] = []
    for each in words:
        job.raise_if_cancelled()
        job.progress(len(placed) / len(words), f"Python is placing “{each.text}”")
        height = 12 + 48 * each.count / words[0].count
        word = Word(each.text, each.count, width=0.6 * height * len(each.text), height=height)
        angle = 0.0
        while any(word.overlaps(other) for other in placed):
            angle += 0.02
            word.x, word.y = 1.6 * angle * math.cos(angle), angle * math.sin(angle)
        placed.append(word)
    return placed
