"""The commands of ``kubectl carp`` that move virtual IPs."""
