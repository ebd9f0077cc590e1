"""The deployment that checks flow control, with bounded sockets, slow links and slow readers."""
