"""A campaign runs one scenario with many seeds, locally or on a Dask cluster, and saves the results to a file."""
