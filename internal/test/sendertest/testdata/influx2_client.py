"""Writes points with the client for InfluxDB 2: influx2_client.py URL COUNT."""

import sys
import time

from influxdb_client import InfluxDBClient, Point, WritePrecision
from influxdb_client.client.write_api import SYNCHRONOUS
from urllib3.exceptions import HTTPError

url, count = sys.argv[1], int(sys.argv[2])
client, start = InfluxDBClient(url, token="token", org="shop"), time.time_ns() // 10**6 - count
if not client.ping():
    sys.exit("the server does not answer the ping")
writer = client.write_api(write_options=SYNCHRONOUS)
for first in range(0, count, 500):
    points = [
        Point("orders").field("n", n).time(start + n, WritePrecision.MS) for n in range(first, min(first + 500, count))
    ]
    while True:
        try:
            writer.write("records", record=points)
            break
        except HTTPError as error:
            print(error, file=sys.stderr)
            time.sleep(0.05)
