"""The Python worker. It counts the words of a text, and finds a place for each on a spiral."""

import math
from collections import Counter
from dataclasses import dataclass

from switchyard_sdk import App, NotRetryable, current_job

app = App()


@dataclass
class Word:
    text: str
    count: int
    width: float
    height: float
    x: float = 0  # of the centre
    y: float = 0

    def overlaps(self, other: "Word") -> bool:
        return (
            2 * abs(self.x - other.x) < self.width + other.width + 12
            and 2 * abs(self.y - other.y) < self.height + other.height
        )


@app.task(queue="layouts")
def layout(text: str, limit: int) -> list[Word]:
    words = (word.strip(".,;:!?\"'()") for word in text.lower().split())
    common = Counter(word for word in words if 3 < len(word) <= 40 and word.isprintable()).most_common(limit)
    if not common:
        raise NotRetryable("The text has no word of 4 to 40 characters.")

    job = current_job()
    placed: list[Word] = []
    for name, count in common:
        job.raise_if_cancelled()
        job.progress(len(placed) / len(common), f"Python is placing “{name}”")
        height = 12 + 48 * count / common[0][1]
        word = Word(name, count, width=0.6 * height * len(name), height=height)
        angle = 0.0
        while any(word.overlaps(other) for other in placed):
            angle += 0.02
            word.x, word.y = 1.6 * angle * math.cos(angle), angle * math.sin(angle)
        placed.append(word)
    return placed
