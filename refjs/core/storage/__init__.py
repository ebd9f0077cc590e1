"""Storage interfaces and formats: ``Disk``, ``Log`` and the binary codec."""
