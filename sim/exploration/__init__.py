"""Coverage-guided fuzzing of whole simulated runs: generate plans, keep those with new coverage, and mutate them."""
