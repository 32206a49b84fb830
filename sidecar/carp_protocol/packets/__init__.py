"""The packets of CARP. ``CARP.md`` and ``STRICT.md`` in the parent folder specify them.

Every packet begins with the 36 bytes of ``header.py``. A *codec* signs the packets of one group,
and turns a received one into a ``Message`` (``messages.py``), or raises ``BadPacket``:

    compatible.py    the adverts of the BSDs and ucarp
    strict.py        kubecarp's own packets, which ``counter.py`` protects against replays

Both get their digests from ``auth.py``. If two hosts reject each other's adverts, ``mismatch.py``
finds the setting in which they differ. Nothing here decides who is master.
"""
