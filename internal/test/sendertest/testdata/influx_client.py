"""Writes points with the InfluxDB client: influx_client.py URL COUNT."""

import sys
import time
from urllib.parse import urlsplit

import requests
from influxdb import InfluxDBClient

url, count = urlsplit(sys.argv[1]), int(sys.argv[2])
client, now = InfluxDBClient(url.hostname, url.port, database="records"), time.time_ns()
for first in range(0, count, 500):
    points = [
        {"measurement": "orders", "time": now + n, "fields": {"n": n}} for n in range(first, min(first + 500, count))
    ]
    while True:
        try:
            client.write_points(points)
            break
        except requests.RequestException as error:
            print(error, file=sys.stderr)
            time.sleep(0.05)
