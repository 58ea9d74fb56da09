"""client.py PORT PASSWORD answers each command on its input with a line of JSON."""

import json
import sys

import redis

client = redis.Redis(port=int(sys.argv[1]), password=sys.argv[2], decode_responses=True)
for line in sys.stdin:
    name, *keys = line.split()
    try:
        reply = getattr(client, name)(*keys)
    except redis.RedisError as error:
        reply = {"error": str(error)}
    print(json.dumps(reply), flush=True)
