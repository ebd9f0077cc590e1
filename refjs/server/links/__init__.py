"""Connections to other servers.

``routes`` manages the routes within a cluster, ``route_connection`` implements one route, and ``route_remote`` dials
routes. ``leafnodes`` accepts leaf nodes, ``leafnode_connection`` implements one leaf node connection, and
``leafnode_remote`` dials hubs.
"""
