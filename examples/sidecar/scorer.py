"""A service in Python, with only the standard library.

muon sidecar --server_name ml.scorer --sidecar_describe openapi.json \
  --subscribe review.written=/reviews -- python3 scorer.py
"""

import json
import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.request import Request, urlopen

GOOD = {"good", "great", "fast"}


def score(text):
    words = text.lower().split()
    return sum(word in GOOD for word in words) / max(1, len(words))


class Scorer(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["content-length"] or 0)) or "{}")
        if self.path not in ("/ml.scorer.Scorer/Score", "/reviews"):
            self.respond(404, {"code": "unimplemented", "message": f"there is no method {self.path}"})
        elif not isinstance(body, dict) or not isinstance(body.get("text"), str):
            self.respond(400, {"code": "invalid_argument", "message": "text must be a string"})
        elif self.path == "/reviews":
            self.post("/publish/review.scored", {**body, "score": score(body["text"])})
            self.respond(200, {})
        else:
            self.respond(200, {"score": score(body["text"])})

    def do_OPTIONS(self):
        """Clients check the connection before their first call."""
        self.respond(200, {})

    def post(self, path, value):
        """Calls or publishes through the sidecar, in the trace of the current request."""
        headers = {"content-type": "application/json"}
        if "traceparent" in self.headers:
            headers["traceparent"] = self.headers["traceparent"]
        with urlopen(Request(os.environ["MUON_SIDECAR_URL"] + path, json.dumps(value).encode(), headers)) as response:
            return json.load(response)

    def respond(self, status, value):
        body = json.dumps(value).encode()
        self.send_response(status)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


ThreadingHTTPServer((os.environ["HOST"], int(os.environ["PORT"])), Scorer).serve_forever()
