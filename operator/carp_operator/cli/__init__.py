"""``kubectl carp``, the kubectl plugin that shows CarpGroups and moves their virtual IPs.

Data flows one way, and import-linter checks that no import leads back::

    access/             model/          health/             show/
    reads the cluster > a Snapshot  >   findings, no IO  >  tables and JSON

``main.py`` lists the commands. Each is in the module of the same name: here, or in ``show/``,
``moves/``, ``checks/`` and ``static/``. ``import`` is in ``importer/``.

The terms of ``carp_operator.api`` apply. A *finding* is one problem or note. A host is *silent* if
it does not answer the detour's pings, and *avoided* while its pods get no new connections. The
operator is silent if it has stopped renewing its Lease. A member's *fitness* says whether it could
serve clients, and the *successor* is the member that would take over next.
"""
