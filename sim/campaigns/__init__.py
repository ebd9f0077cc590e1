"""Campaigns: one scenario run under many seeds, locally or on a Dask cluster, and the files that hold the results."""
