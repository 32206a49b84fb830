"""The commands of ``kubectl carp`` that move virtual IPs.

Start reading at ``handover.py``. The terms of ``carp_operator.cli`` apply.
"""
