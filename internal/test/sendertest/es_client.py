"""Sends events to an index with the Elasticsearch client: es_client.py URL COUNT."""

import sys
import time

from elasticsearch import Elasticsearch, helpers
from elasticsearch.exceptions import ConnectionError, TransportError

url, count = sys.argv[1], int(sys.argv[2])
client = Elasticsearch(url, http_compress=True)
for first in range(0, count, 500):
    batch = [
        {"_index": "records", "_id": str(n), "_source": {"n": n}}
        for n in range(first, min(first + 500, count))
    ]
    while True:
        try:
            stored, _ = helpers.bulk(client, batch)
            assert stored == len(batch), f"{stored} of {len(batch)} are stored"
            break
        except (ConnectionError, TransportError) as error:
            print(error, file=sys.stderr)
            time.sleep(0.05)
