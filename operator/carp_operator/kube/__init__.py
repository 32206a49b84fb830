"""Access to the API server. No other package imports the ``kubernetes`` library.

Read ``api.py`` first. Functions whose names end in ``_untrusted`` parse data that may be malformed.
"""
