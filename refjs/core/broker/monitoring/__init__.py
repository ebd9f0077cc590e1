"""The monitoring pages, which are served over HTTP and in response to requests on ``$SYS.REQ.>``.

Each monitoring page is a function that renders the broker's state as compact JSON (catalogue EVT-MON). The monitoring
pages keep no statistics of their own and only read counters that other packages maintain.
"""
