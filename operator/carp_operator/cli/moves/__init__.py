"""The commands of ``kubectl carp`` that move virtual IPs. Start reading at ``handover.py``."""
