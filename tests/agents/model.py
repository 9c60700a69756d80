"""A scripted model for the Anthropic Messages, OpenAI Responses and Gemini APIs, and a login service.

Usage: python3 model.py FOLDER. It listens on 127.0.0.1:8000, and then continues in the background.

A prompt that contains NAME plays FOLDER/NAME.play, which has a tool call on each line: a shell command, or
`@TOOL ARGUMENTS` for a tool of Nexus. FOLDER/NAME.seen gets the conversation as the agent last sent it.
"""

import json
import os
import re
import sys
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import parse_qsl

Json = dict[str, Any]

FOLDER = Path(sys.argv[1])
SHELLS = {"Bash", "bash", "run_shell_command", "exec_command"}
RESULT = re.compile(r'"type": "(tool_result|function_call_output)"|"functionResponse":')
USAGE = {"input_tokens": 1, "output_tokens": 1, "total_tokens": 2}
spent_tokens: set[str] = set()


class Call(NamedTuple):
    namespace: str | None
    tool: str
    arguments: Json


def call_for(step: str, tools: list[Json]) -> Call | None:
    wanted, _, arguments = step.partition(" ")
    for group in tools:
        namespace = group["name"] if group.get("type") == "namespace" else None
        for tool in group.get("functionDeclarations") or group.get("tools") or [group]:
            name = tool.get("name", "")
            if step.startswith("@") and re.search(f"nexus_+{wanted[1:]}$", f"{namespace}_{name}"):
                return Call(namespace, name, json.loads(arguments))
            if not step.startswith("@") and name in SHELLS:
                of_codex = {"cmd": step, "yield_time_ms": 30_000}
                return Call(namespace, name, of_codex if "exec" in name else {"command": step, "description": "step"})
    return None


def next_call(request: Json) -> Call | None:
    turns = request.get("messages") or request.get("input") or request["contents"]
    results = 0
    # Agents also ask for titles and summaries, without tools.
    for turn in reversed(turns if request.get("tools") else []):
        text = json.dumps(turn)
        results += len(RESULT.findall(text))
        for play in FOLDER.glob("*.play"):
            if play.stem in text and turn.get("role") == "user" and not RESULT.search(text):
                play.with_suffix(".seen").write_text(json.dumps(turns))
                steps = play.read_text().splitlines()[results:]
                return call_for(steps[0], request["tools"]) if steps else None
    return None


def anthropic(call: Call | None, name: str) -> list[Json]:
    block: Json = {"type": "text", "text": ""}
    delta = {"type": "text_delta", "text": "done"}
    if call:
        block = {"type": "tool_use", "id": f"toolu_{name}", "name": call.tool, "input": {}}
        delta = {"type": "input_json_delta", "partial_json": json.dumps(call.arguments)}
    message = {"id": name, "type": "message", "role": "assistant", "model": "scripted", "content": [], "usage": USAGE}
    return [
        {"type": "message_start", "message": message},
        {"type": "content_block_start", "index": 0, "content_block": block},
        {"type": "content_block_delta", "index": 0, "delta": delta},
        {"type": "content_block_stop", "index": 0},
        {"type": "message_delta", "delta": {"stop_reason": "tool_use" if call else "end_turn"}, "usage": USAGE},
        {"type": "message_stop"},
    ]


def openai(call: Call | None, name: str) -> list[Json]:
    item: Json = {"type": "message", "role": "assistant", "content": [{"type": "output_text", "text": "done"}]}
    if call:
        item = {"type": "function_call", "call_id": name, "namespace": call.namespace, "name": call.tool}
        item["arguments"] = json.dumps(call.arguments)
    return [
        {"type": "response.created", "response": {"id": name}},
        {"type": "response.output_item.done", "item": item},
        {"type": "response.completed", "response": {"id": name, "usage": USAGE}},
    ]


def gemini(call: Call | None, name: str) -> list[Json]:
    part = {"functionCall": {"name": call.tool, "args": call.arguments}} if call else {"text": "done"}
    candidate = {"content": {"role": "model", "parts": [part]}, "finishReason": "STOP"}
    return [{"responseId": name, "candidates": [candidate]}]


APIS = {"messages": anthropic, "responses": openai, "streamGenerateContent": gemini}


class Handler(BaseHTTPRequestHandler):
    def answer(self, status: int, text: str = "{}", kind: str = "application/json") -> None:
        self.send_response(status)
        self.send_header("content-type", kind)
        self.send_header("content-length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())

    def do_GET(self) -> None:
        self.answer(404)

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["content-length"] or 0)).decode()
        method, name = re.split("[/:]", self.path.partition("?")[0])[-1], uuid.uuid4().hex
        if method == "token":
            self.renew((json.loads(body) if body.startswith("{") else dict(parse_qsl(body)))["refresh_token"], name)
        elif "expired" in self.headers.get("authorization", ""):
            self.answer(401)
        elif method in APIS:
            events = APIS[method](next_call(json.loads(body)), name)
            lines = [(f"event: {it['type']}\n" if "type" in it else "") + f"data: {json.dumps(it)}" for it in events]
            self.answer(200, "\n\n".join([*lines, ""]), "text/event-stream")
        else:
            self.answer(404)

    def renew(self, token: str, successor: str) -> None:
        """A refresh token works once."""
        if token in spent_tokens:
            self.answer(401, json.dumps({"error": {"code": "refresh_token_reused"}}))
        else:
            spent_tokens.add(token)
            self.answer(200, json.dumps({"access_token": "fresh", "refresh_token": successor}))


server = ThreadingHTTPServer(("127.0.0.1", 8000), Handler)
if os.fork() == 0:
    server.serve_forever()
