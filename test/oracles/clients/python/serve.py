"""The frame of a client's program in Python: a request a line in, an answer a line out (../README.md)."""
import json
import sys
import threading


def serve(verbs, join):
    """verbs: name to function of the request; join yields records whose offsets are committed, until its event is set."""
    for line in sys.stdin:
        request = json.loads(line)
        if request["do"] == "join":
            left = threading.Event()
            threading.Thread(target=lambda: (sys.stdin.read(), left.set()), daemon=True).start()
            for records in join(request, left):
                say({"records": records})
            return
        if request["do"] not in verbs:
            say({"cannot": request["do"]})
            continue
        try:
            say(verbs[request["do"]](request) or {})
        except NotImplementedError:
            say({"cannot": request["do"]})
        except Exception as e:  # whatever the client raises is the answer
            say({"error": f"{type(e).__name__}: {e}"})


def say(answer):
    print(json.dumps(answer), flush=True)


def encoded(text):
    return None if text is None else text.encode()


def decoded(data):
    return None if data is None else data.decode()
