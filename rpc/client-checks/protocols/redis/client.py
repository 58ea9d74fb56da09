"""client.py PORT PASSWORD CA answers each command on its input with a line of JSON."""

import json
import sys

import redis

port, password, ca = sys.argv[1:]
client = redis.Redis(
    port=int(port), password=password, ssl=True, ssl_ca_certs=ca, decode_responses=True
)
for line in sys.stdin:
    name, *keys = line.split()
    try:
        reply = getattr(client, name)(*keys)
    except redis.RedisError as error:
        reply = {"error": str(error)}
    print(json.dumps(reply), flush=True)
