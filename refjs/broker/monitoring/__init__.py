"""The monitoring pages, which are served over HTTP and in response to requests on ``$SYS.REQ.>``.

Each page is a function that renders the broker's state as compact JSON (catalogue EVT-MON). The pages only read
counters that other packages maintain.
"""
