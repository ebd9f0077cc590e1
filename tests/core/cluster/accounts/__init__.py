"""Tests of the account state that the servers of a cluster share."""
