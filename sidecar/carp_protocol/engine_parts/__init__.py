"""The parts of the election engine, one for each of its concerns. They are not public.

Read ``engine.py`` first, and then ``member.py``, which has what all parts share. A part owns its
timers, and queues packets and effects. Only the engine changes the state, and it decides in which
order the timers run.
"""
