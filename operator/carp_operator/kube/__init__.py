"""Access to the API server. No other package imports the ``kubernetes`` library."""
