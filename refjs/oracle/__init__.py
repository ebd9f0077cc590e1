"""``refjs oracle`` lets a program in any language find out how a correct server would respond.

A program sends the oracle a request, called a question, as one line of JSON and gets one line of JSON back. The module
``question`` parses the oracle's input, and ``asked_server`` executes each request on a server in virtual time. The
module ``command`` implements ``refjs oracle`` and routes each request to one of several named servers.

See docs/test-an-implementation/oracle.md.
"""
