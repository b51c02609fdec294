"""Surveys: one request to all repliers."""

import asyncio
import copy
from dataclasses import dataclass

from ._endpoints import _Dialler
from ._errors import ConnectError, RefusedError, UnknownOutcomeError, WeidaError
from ._message import Message, to_message, to_stream
from ._peers import Slot
from ._trace import Trace


@dataclass(frozen=True)
class Answer:
    """What became of a survey at one address: either a reply or an error."""

    address: str
    reply: Message | None
    error: WeidaError | None


class AsyncSurveyor(_Dialler):
    """Sends each request to all of its addresses. The respondents are ordinary repliers."""

    async def survey(
        self, body: bytes, *, timeout: float, topic: str = "", content_type: str = "", trace: Trace | None = None
    ) -> list[Answer]:
        """Returns an answer for each address, in their order, once all have replied or timeout has passed.

        A respondent that is down has a ConnectError at once, and one that is late an UnknownOutcomeError.
        """
        self._peers.start()
        self._peers.check_open()
        slots = self._peers.slots
        requests = [to_stream(slot.address.path, body, topic, content_type, trace) for slot in slots]
        return await asyncio.gather(*(self._answer(slot, requests[i], timeout) for i, slot in enumerate(slots)))

    async def _answer(self, slot: Slot, request: bytes, seconds: float) -> Answer:
        try:
            return Answer(slot.text, await self._ask(slot, request, seconds), None)
        except RefusedError as e:
            return Answer(slot.text, None, RefusedError(str(e)))
        except WeidaError as e:
            return Answer(slot.text, None, e)

    async def _ask(self, slot: Slot, request: bytes, seconds: float) -> Message:
        def is_decided() -> bool:
            if slot.session and slot.session.usable:
                return slot.session.has_room(one_way=False)
            return bool(slot.session or slot.error)  # otherwise the first attempt to connect is under way

        is_sent = False
        try:
            async with asyncio.timeout(seconds):
                await self._peers.changed.until(is_decided)
                session = slot.session
                if session is None or not session.usable:
                    raise copy.copy(slot.error) if slot.error else ConnectError(f"{slot.address}: not connected")
                is_sent = True
                header, reply = await session.exchange(request, self._max_bytes)
        except TimeoutError:
            if is_sent:
                raise UnknownOutcomeError(f"no reply within {seconds} s") from None
            raise ConnectError(f"{slot.address}: not sent within {seconds} s") from None
        return to_message(header, reply, session.peer)
