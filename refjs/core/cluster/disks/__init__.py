"""Keeps the files of each replica in order: compaction, snapshots from the leader, and limits on space."""
