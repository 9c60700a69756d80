"""A server that replies from a script, over Anthropic's Messages API and OpenAI's Responses API."""

import json
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class ScriptedModel(ThreadingHTTPServer):
    """A step of `script` is a text, a tool call as `(name, arguments)`, or a function to run between replies."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.script, self.requests = [], []

    def tool_results(self):
        """Returns the tool results that were sent to the Messages API. Failures begin with `!`."""
        contents = [message["content"] for request in self.requests for message in request["messages"]]
        blocks = [block for content in contents if isinstance(content, list) for block in content]
        results = {block["tool_use_id"]: block for block in blocks if "tool_use_id" in block}
        return ["!" * block.get("is_error", 0) + str(block["content"]) for block in results.values()]


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["content-length"])))
        reply = {"/v1/messages": message, "/responses": response}.get(self.path.partition("?")[0])
        if not reply or not self.server.script:
            self.send_error(400, "the script has no reply to this request")
            return
        self.server.requests.append(request)
        while callable(step := self.server.script.pop(0)):
            step()
        body = reply(step, len(self.server.requests)) | {"model": request["model"]}
        self.send_response(200)
        self.send_header("content-type", "text/event-stream" if request.get("stream") else "application/json")
        self.end_headers()
        self.wfile.write(("".join(text_events(body)) if request.get("stream") else json.dumps(body)).encode())


def message(step, number):
    if isinstance(step, str):
        stop, block = "end_turn", {"type": "text", "text": step}
    else:
        stop, block = "tool_use", {"type": "tool_use", "id": f"toolu_{number}", "name": step[0], "input": step[1]}
    head = {"id": f"msg_{number}", "type": "message", "role": "assistant"}
    return head | {"content": [block], "stop_reason": stop, "usage": {"input_tokens": 1, "output_tokens": 1}}


def text_events(message):
    events = {
        "message_start": {"message": message | {"content": [], "stop_reason": None}},
        "content_block_start": {"index": 0, "content_block": {"type": "text", "text": ""}},
        "content_block_delta": {"index": 0, "delta": message["content"][0] | {"type": "text_delta"}},
        "content_block_stop": {"index": 0},
        "message_delta": {"delta": {"stop_reason": "end_turn"}, "usage": message["usage"]},
        "message_stop": {},
    }
    return [f"event: {name}\ndata: {json.dumps(fields | {'type': name})}\n\n" for name, fields in events.items()]


def response(step, number):
    if isinstance(step, str):
        text = {"type": "output_text", "text": step, "annotations": []}
        item = {"type": "message", "role": "assistant", "content": [text]}
    else:
        item = {"type": "function_call", "call_id": f"call_{number}", "name": step[0], "arguments": json.dumps(step[1])}
    item |= {"id": f"item_{number}", "status": "completed"}
    return {"id": f"resp_{number}", "object": "response", "status": "completed", "output": [item]}
