"""The election, which decides for one member of one group whether it is master.

Read ``rules.py`` first, which lists the transitions and compares ranks, and then ``engine.py``.
Only the engine changes the state. Each of its *parts* owns its fields and timers, shares the
``Member`` (``member.py``) with the others, and queues packets and effects there.

    job                                           part              its rules
    look for a master at the start                search.py
    detect a dead or worse master                 follower.py       failure_detector.py
    decide whether a backup preempts              decision.py       preemption.py, damping.py
    order the takeovers of the backups            schedule.py       turns.py, timing.py
    send the adverts of a master                  advertiser.py     timing.py
    resolve a conflict of two masters             overlap.py        claim.py, tie.py,
                                                                    provisional.py
    prefer the most recent primary                promotion.py
    let an interrupted master return              returns.py
    track a former master that may return         absence.py        hold.py
    prepare the successor for a handover          readiness.py      preparation.py
    reject replayed packets                       verification.py
    report a virtual IP that is the host's own    own_address.py
    fast path for unchanged adverts               settled.py

``facts.py`` has the types in which the caller passes information about the host to the engine. The
caller runs the remaining modules beside the engine. ``ownership.py`` and ``conflict.py`` track the
addresses in the kernel, and ``health.py`` and ``sync_group.py`` compute demotions.
"""
