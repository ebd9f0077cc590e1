"""Turns the results of a run or a hunt into reports for the developers of a server.

1. ``failures`` splits each failed test into differences. ``identity`` gives each an ID, and ``severity`` rates it.
2. ``grouping`` joins the failures that have one cause into a finding, and ``baseline`` marks the accepted ones.
3. ``scripts`` writes the reproduction of each finding, and ``hunting.confirmation`` runs it.
4. ``judgement`` performs these steps and decides the exit code. ``output`` writes the result in each format.
"""
