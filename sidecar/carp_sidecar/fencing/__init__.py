"""Silences a master whose daemon hangs."""
