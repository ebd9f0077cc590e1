"""``refjs explain``: reads facts from any JetStream server, for the rules of ``refjs.explain_rules``."""
