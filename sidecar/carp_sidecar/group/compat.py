"""What a group had in earlier releases. Only old imports lead here."""

from carp_sidecar.group.runner import GroupRunner


class OldRunner(GroupRunner):
    """The method that ``GroupRunner`` has lost."""

    def share_doubt(self, doubt: int) -> None:
        """Set the unconfirmed demotion of the whole sync group."""
        self.share_unconfirmed_demotion(doubt)
