"""Brings the CarpPools and CarpGroups of the Helm values into the cluster.

They cannot be objects of the release, because Helm and kubectl refuse a kind whose CRD arrives in
the same run. So the chart writes them into a ConfigMap, and the operator applies them. No tool owns
them, and no uninstallation, rollback or forgotten value deletes them.

Users edit the same objects with kubectl. So each object records the values that were last applied
to it (``objects.py``), and only what has changed in the values since then is written
(``merge.py``). This package does no IO. ``controller/helm_values.py`` does that.
"""
