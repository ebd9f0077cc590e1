"""Coverage-guided fuzzing for the simulator, which keeps the plans that add coverage and mutates them."""
