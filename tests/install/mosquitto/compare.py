"""Compares both brokers for the installation that the argument names, in the current directory. Without one it lists the names."""

import sys

from access import AclFile, Passwords
from bridges import BridgeOutage, Bridges
from database import Database, FullDisk
from dynamic_security import DynamicSecurity, WithAclFile, WithAclFileAndNoDefaults, WithPasswordFile
from limits import Defaults, Limits, OlderLimits
from listeners import Certificates, PerListener
from refusals import Refusals

INSTALLATIONS = {
    "certificates": Certificates, "bridges": Bridges, "database": Database, "dynamic-security": DynamicSecurity,
    "passwords": Passwords, "acl-file": AclFile, "per-listener": PerListener, "defaults": Defaults, "limits": Limits,
    "bridge-outage": BridgeOutage, "full-disk": FullDisk, "older-limits": OlderLimits, "refusals": Refusals,
    "dynamic-security-and-passwords": WithPasswordFile, "dynamic-security-and-acl": WithAclFile,
    "dynamic-security-without-defaults": WithAclFileAndNoDefaults,
}

if len(sys.argv) == 1:
    print(*INSTALLATIONS)
else:
    installation = INSTALLATIONS[sys.argv[1]]()
    installation.build()
    faults = list(installation.faults())
    sys.stdout.flush()
    sys.exit("\n".join(f"FAILED: {fault}" for fault in faults) or 0)
