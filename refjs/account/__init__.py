"""Accounts and their subscriptions."""
