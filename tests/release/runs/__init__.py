"""Plans that released versions saved, and the tests that replay them."""
