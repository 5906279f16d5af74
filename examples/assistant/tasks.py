"""The assistant's tasks, and the calls that reach them."""

import asyncio
from collections.abc import Sequence
from uuid import UUID

import provider
import pydantic
import settings
import stream

from switchyard_sdk import App, BatchItem, Handle, Retry, ServerError, Signaled, current_job

app = App(
    "assistant", strict=True, dropped_fields="fail", value_codecs=[settings.ENCRYPTION], encode_logs_and_errors=True
)

# A short backoff lets tasks go on soon after an outage, and many attempts outlast it.
RETRY = Retry(initial=1, max=10)


def configure() -> None:
    """Let the queues that call the model share its quotas. This needs the right to manage queues."""
    app.limits.put("provider", requests="1200/m", tokens="600k/m", breaker=True)
    for queue in "embeddings", "summaries", "chats":
        app.queues.create(queue, limit="provider")


async def act(step: str, action: str, **request: object) -> None:
    """Make something happen once."""
    steps = current_job().steps
    await steps.run_async(step, provider.act, steps.key(step), action, **request)


# Documents


class Chunk(pydantic.BaseModel):
    tenant: str
    document: str
    text: str


@app.batch_task(
    queue="embeddings", size=64, wait=0.2, one_request=True, timeout=60, lease_time=10, max_attempts=100, retry=RETRY
)
async def embed(items: Sequence[BatchItem[Chunk]]) -> list[list[int]]:
    return await provider.embed([{"key": item.job.id, **item.payload.model_dump()} for item in items])


@app.task(queue="documents", children_inherit=True, lease_time=10, max_attempts=100, retry=RETRY)
async def ingest(tenant: str, document: str, lines: list[str]) -> int:
    job = current_job()
    chunks = [
        embed.using(headers=job.headers, cost=provider.cost(line)).prepare(
            Chunk(tenant=tenant, document=document, text=line)
        )
        for line in lines
    ]
    vectors = await job.steps.gather_async("embed", chunks)
    await act("index", "index", tenant=tenant, document=document, vectors=vectors)
    return len(vectors)


@app.task(queue="summaries", lease_time=10, max_attempts=3)
async def summarize(tenant: str, text: str) -> str:
    return await provider.summarize(tenant, text)


# Chats


class Chat(pydantic.BaseModel):
    tenant: str
    name: str
    allow_training: bool = True
    history: list[str] = []


class Message(pydantic.BaseModel):
    id: UUID
    text: str


class Answer(pydantic.BaseModel):
    text: str = ""
    refund: int | None = None


# A chat is delivered again after each wait, so only its calls cost anything.
@app.task(queue="chats", cost={"requests": 0, "tokens": 0}, lease_time=10, max_attempts=100, retry=RETRY)
async def agent(chat: Chat) -> None:
    steps = current_job().steps
    for turn in range(settings.TURNS_PER_JOURNAL):
        said = await steps.next_message_async(f"message-{turn}", "say", Message, timeout=settings.IDLE_SECONDS)
        if said:
            reply = await take_turn(chat, turn, said.value)
            chat.history = [*chat.history, said.value.text, reply][-20:]
            continue
        await act(f"archive-{turn}", "archive", tenant=chat.tenant, chat=chat.name)
        if await steps.try_finish_async(f"finish-{turn}"):  # It is false if a message has come meanwhile.
            return
    await steps.continue_as_new_async(chat)


async def take_turn(chat: Chat, turn: int, message: Message) -> str:
    job = current_job()
    steps = job.steps
    about = {"tenant": chat.tenant, "chat": chat.name, "message": str(message.id)}
    answering = f"answer-{turn}"
    approval = f"approve-{turn}"
    answer = await steps.run_async(answering, generate, steps.key(answering), about, chat, message)
    reply = answer.text
    if answer.refund is not None:
        link = f"{settings.PUBLIC_URL}/approvals/{job.id}/{steps.address(approval)}"
        await act(f"ask-{turn}", "ask", **about, amount=answer.refund, link=link)
        approved = await steps.receive_async(approval, bool, timeout=settings.APPROVAL_SECONDS)
        if approved:
            await act(f"refund-{turn}", "refund", **about, amount=answer.refund)
        reply = {True: "refunded", False: "declined", None: "expired"}[approved]
    await act(f"reply-{turn}", "reply", **about, text=reply)
    return reply


async def generate(key: str, about: dict[str, str], chat: Chat, message: Message) -> Answer:
    answer = Answer()
    await current_job().take_cost_async(provider.cost(message.text))
    await stream.write(type="start", message=about["message"])
    parts = provider.complete(key, **about, history=chat.history, text=message.text, training=chat.allow_training)
    async for part in parts:
        await stream.write_token(about["message"], part["token"])
        answer.text += part["token"]
        answer.refund = part.get("refund", answer.refund)
    return answer


async def say(tenant: str, name: str, training: bool, message: Message) -> Handle[None]:
    """Send a message to the chat's task, which starts if there is none."""
    start = agent.using(unique=f"{tenant}/{name}", fairness_key=tenant, headers={"tenant": tenant, "chat": name})
    async with asyncio.timeout(20):
        while True:
            run = await start.add_async(Chat(tenant=tenant, name=name, allow_training=training))
            try:
                await run.send_async("say", message, id=message.id)
                return run
            except ServerError as error:
                if error.reason not in ("TASK_FINISHING", "TASK_ALREADY_COMPLETED"):
                    raise
            await asyncio.sleep(0.1)


async def decide(run: UUID, address: str, approved: bool) -> Signaled:
    return await agent.handle(run).answer_async(address, approved)
