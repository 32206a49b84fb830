"""Utilities and file formats that several kubecarp programs share.

This package imports none of the programs that use it: the CARP daemon (``carp_sidecar``), its link
to Kubernetes (``carp_agent``), the program that routes connections around dead nodes
(``carp_detour``), and the operator.

A function whose name ends in ``_untrusted`` parses input from outside the process. Malformed input
causes at most one type of exception, which the public functions of its module name.
"""
