"""Declares the files, entries and requests that the programs pass to each other."""
