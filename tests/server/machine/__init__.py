"""Tests of the server's use of files, clocks and memory."""
