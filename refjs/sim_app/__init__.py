"""The parts of ``refjs sim app`` that need no simulator: ``--exec``, and the observation of an application."""
