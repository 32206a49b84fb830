"""The election, which decides for one member of one group whether it is master.

Read ``rules.py`` first, which lists the transitions and compares ranks, and then ``engine.py``.
Only the engine changes the state. Each of its *parts* owns its fields and timers, shares the
``Member`` (``member.py``) with the others, and queues packets and effects there.

    question                              part               its rules
    Is there a master?                    search.py
    Is the master dead, or worse?         follower.py        failure_detector.py
    Why does a better backup wait?        decision.py        preemption.py, damping.py
    Which backup goes first?              schedule.py        turns.py, timing.py
    When does a master advertise?         advertiser.py      timing.py
    Which of two masters stays?           overlap.py         claim.py, tie.py, provisional.py
    May an interrupted master return?     returns.py
    For whom does a successor hold?       absence.py         hold.py
    Is the successor ready?               readiness.py       preparation.py
    Is this packet a replay?              verification.py
    Is a virtual IP the host's own?       objection.py
    Is there nothing to decide?           settled.py

``facts.py`` has the values in which the caller passes in what it knows. The caller runs the rest
beside the engine. ``ownership.py`` and ``conflict.py`` track the addresses in the kernel, and
``health.py`` and ``sync_group.py`` compute demotions.
"""
