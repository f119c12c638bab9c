"""Parses protobuf messages for python_test.go.

Each line of input is a JSON array: a descriptor set in base64, a message's name, and a message in base64. Each line of output is a JSON string.
"""

import base64
import json
import sys

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format

for line in sys.stdin:
    descriptors, name, wire = json.loads(line)
    files = descriptor_pb2.FileDescriptorSet.FromString(base64.b64decode(descriptors)).file
    pool = descriptor_pool.DescriptorPool()
    for file in files:
        pool.Add(file)
    message = message_factory.GetMessageClass(pool.FindMessageTypeByName(name)).FromString(base64.b64decode(wire))
    print(json.dumps(text_format.MessageToString(message)), flush=True)
