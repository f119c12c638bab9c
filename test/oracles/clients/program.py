"""A client's program as a process: a request a line in, an answer a line out (README.md)."""
import json
import os
import queue
import signal
import subprocess
import tempfile
import threading
import time


class Failure(Exception):
    """What a client said, or what it should have said."""


class Cannot(Exception):
    """The client has no such call."""


class Program:
    def __init__(self, command):
        self.errors = tempfile.TemporaryFile("w+", errors="replace")
        # A session of its own, so that a kill takes what the program has started too.
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self.errors, text=True,
                                        start_new_session=True)
        self.answers = queue.Queue()
        threading.Thread(target=self._receive, daemon=True).start()

    def _receive(self):
        for line in self.process.stdout:
            self.answers.put(json.loads(line))
        self.answers.put(None)

    def tell(self, **request):
        try:
            self.process.stdin.write(json.dumps(request) + "\n")
            self.process.stdin.flush()
        except BrokenPipeError:
            raise Failure(self.last_words()) from None

    def hear(self, patience):
        """The next answer; queue.Empty when there is none in time."""
        answer = self.answers.get(timeout=patience)
        if answer is None:
            self.answers.put(None)  # for whoever asks again
            raise Failure(self.last_words())
        if "error" in answer:
            raise Failure(answer["error"])
        if "cannot" in answer:
            raise Cannot(answer["cannot"])
        return answer

    def ask(self, do, patience=60, **request):
        self.tell(do=do, **request)
        try:
            return self.hear(patience)
        except queue.Empty:
            self.kill()
            raise Failure(f"{do}: no answer in {patience} s; {self.last_words()}") from None

    def last_words(self):
        self.errors.seek(0)
        lines = [line.strip() for line in self.errors if line.strip()]
        return "the program has ended: " + " | ".join(lines[-3:])

    def alive(self):
        return self.process.poll() is None

    def end(self, patience=20):
        """Lets it finish what it does; a program that doesn't is killed and reported."""
        self.process.stdin.close()
        try:
            self.process.wait(patience)
        except subprocess.TimeoutExpired:
            self.kill()
            raise Failure(f"the client did not close within {patience} s") from None

    def kill(self):
        try:
            os.killpg(self.process.pid, signal.SIGKILL)
        except ProcessLookupError:
            pass
        self.process.wait()


def until(condition, what, patience=60):
    deadline = time.monotonic() + patience
    while not condition():
        if time.monotonic() > deadline:
            raise Failure(f"not within {patience} s: {what()}")
        time.sleep(0.05)
