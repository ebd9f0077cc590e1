"""The judge of growth, which checks that no turn of the server takes longer because its state is larger."""
