"""``kubectl carp``, the kubectl plugin that shows CarpGroups and moves their virtual IPs.

Start reading at ``main.py``. Each command is in the module of the same name, here or in ``show/``,
``moves/`` and ``static/``. ``cluster.py`` sends all requests to the API server.

The terms of ``carp_operator.api`` apply. A *finding* is one problem or note, with a reason code
(``word``), a message (``sentence``) and a level: ``NOTE`` (information), ``LOOK`` (a warning) or
``DOWN`` (clients are affected). A host is *silent* if it does not answer the detour's pings, and
*avoided* while its pods get no new connections. The operator is silent if it has stopped renewing
its Lease. A member's *fitness* says whether it could serve clients, and the *successor* is the
member that would take over next.
"""
