"""``refjs oracle`` lets a program in any language find out how a correct server would respond (docs/oracle.md).

Each question and each answer is one line of JSON. ``question`` parses the questions, ``asked_server`` runs them on a
server in virtual time, and ``command`` dispatches them to any number of servers.
"""
