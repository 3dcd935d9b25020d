// biome-ignore-all lint/suspicious/noTemplateCurlyInString: The settings for LDAP have such placeholders.
/** Chinese of the descriptions of settings and API paths, in the order of docs/reference. */

export const descriptions = {
  "Returns the retained message of `topic`, which may be too long for a path.":
    "返回 `topic` 的保留消息；该主题可能过长而无法放入路径。",
  "Lets people log in to the dashboard through an OpenID Connect provider. Local accounts go on working.":
    "允许通过 OpenID Connect 提供方登录 Dashboard。本地账号仍然可用。",
  "Issuer URL of the provider, exactly as its tokens have it. It needs `https`, except on this host.":
    "提供方的签发方 URL，须与令牌中的完全一致。除本机外必须使用 `https`。",
  "Client id of the dashboard at the provider.": "Dashboard 在提供方的客户端 ID。",
  "Client secret of the dashboard at the provider. A public client has none.":
    "Dashboard 在提供方的客户端密钥。公共客户端没有密钥。",
  "Address of the dashboard in the browser, with a slash at its end. Register it at the provider as the redirect URI.":
    "浏览器中 Dashboard 的地址，以斜杠结尾。请在提供方将它注册为重定向 URI。",
  "File of the CA certificates that verify the provider. Without it those of the system count.":
    "用于验证提供方的 CA 证书文件。未设置时使用系统的证书。",
  "Scopes that are requested beside `openid`.": "除 `openid` 之外请求的授权范围。",
  "Claim that names the person in the audit log. Without it, and for an `email` that is not verified, `sub` does.":
    "在审计日志中标识此人的声明。缺少该声明或 `email` 未经验证时，使用 `sub`。",
  "Way in which the node shows the client secret. `auto` tries the other one if the provider refuses the client.":
    "节点出示客户端密钥的方式。`auto` 会在提供方拒绝客户端时尝试另一种方式。",
  "Further audiences that an ID token may have without naming the client id as `azp`, separated by commas.":
    "ID 令牌未以 `azp` 指明客户端 ID 时允许带有的其他受众，以逗号分隔。",
  "Keep-alive of TCP as `IDLE,INTERVAL,PROBES`, with times in seconds. It also ends dead clients that have none in MQTT.":
    "TCP 保活，格式为 `IDLE,INTERVAL,PROBES`，时间以秒计。它也会断开未设置 MQTT 保活的失效客户端。",
  "Names under which `/api/v5` shows the listeners, in their order and each after its kind: `tcp:default,ws:web`.":
    "监听器在 `/api/v5` 中显示的名称，按顺序排列，各自写在类型之后：`tcp:default,ws:web`。",
  "Gives up a message that a client does not acknowledge. The alarm `consumer_stalled` has its `msgid`.":
    "放弃客户端未确认的一条消息。告警 `consumer_stalled` 含有其 `msgid`。",
  "Claim whose values give the role. Dots lead into objects, as in `realm_access.roles`.":
    "决定角色的声明。用点号进入对象，如 `realm_access.roles`。",
  "Values of the role claim that make an administrator, separated by commas.": "角色声明中对应管理员的值，以逗号分隔。",
  "Values of the role claim that make an operator, separated by commas.": "角色声明中对应运维人员的值，以逗号分隔。",
  "Values of the role claim that make a viewer, separated by commas.": "角色声明中对应查看者的值，以逗号分隔。",
  "Claim with the name of the person's tenant. Without this setting everybody with a role belongs to the platform.":
    "包含此人所属租户名称的声明。未设置时，所有有角色的人都属于平台。",
  "Value of the tenant claim that stands for the platform.": "租户声明中代表平台的值。",
  "Time after which a person has to log in again. A change at the provider counts only then.":
    "经过此时间后必须重新登录。提供方处的更改到那时才生效。",
  "Tests unsaved settings of single sign-on. Returns the address of a login, and with its callback the claims and the role. Fields: set, attempt, callback.":
    "测试尚未保存的单点登录设置。返回登录地址；带上回调时返回声明和角色。字段：set、attempt、callback。",
  "Name of the cluster. Discovery by mcast and etcd finds only nodes with the same name. Nodes that are joined by hand may have different names.":
    "集群名称。mcast 和 etcd 只发现同名集群的节点。手动加入的节点可以使用不同的集群名称。",
  "Method by which nodes find one another: manual, static, mcast, dns, etcd or k8s. With manual, a node joins only by `emqx_ctl cluster join`.":
    "节点发现方式：manual、static、mcast、dns、etcd 或 k8s。manual 时只能用 `emqx_ctl cluster join` 加入。",
  "Time after which the cluster forgets a member that is down. The member can come back with its data. With `off` absent members are kept forever.":
    "成员宕机多久后被集群清除。该成员仍可带着数据回来。设为 `off` 时永久保留缺席的成员。",
  "Joins the sides of a network partition when it ends. off: they stay apart until `emqx_ctl cluster heal`.":
    "网络分区结束后自动合并。off：保持分离，直到执行 `emqx_ctl cluster heal`。",
  "Maximum time for which a starting node delays clients while it looks for its cluster.":
    "节点启动时为寻找集群最多推迟多久才响应客户端。",
  "Full names of the nodes to join, separated by commas.": "要加入的节点全名，以逗号分隔。",
  "Multicast group.": "组播地址。",
  "UDP ports in order of preference, separated by commas. The node uses the first free one.":
    "按优先顺序排列的 UDP 端口，以逗号分隔。使用第一个空闲端口。",
  "Address of the interface on which the node joins the group.": "加入组播所用网卡的地址。",
  "Maximum number of routers that a datagram may cross; 255 is no limit.": "数据报最多经过的路由器数；255 表示不限。",
  "Delivers the datagrams to nodes on the same host too.": "数据报也发给同一主机上的节点。",
  "DNS name whose records list the nodes.": "其记录列出各节点的 DNS 名称。",
  "Transport between nodes: IPv4 or IPv6, which encrypt all but messages, or TLS with your certificates. All nodes of a cluster need the same.":
    "节点之间的传输方式：IPv4 或 IPv6（加密消息以外的全部内容），或使用你的证书的 TLS。集群的所有节点必须一致。",
  "Part before `@` of the node names that are made from the records.": "由记录生成的节点名中 `@` 之前的部分。",
  "Type of the DNS records.": "DNS 记录类型。",
  "URLs of the etcd servers, separated by commas.": "etcd 服务器的 URL，以逗号分隔。",
  "Directory in etcd for the entries of the cluster.": "集群条目在 etcd 中的目录。",
  "Time after which etcd deletes the entry of a node that is down.": "节点宕机多久后 etcd 删除其条目。",
  "Version of the etcd API. auto: v3 if the server has it, otherwise v2.": "etcd API 版本。auto：服务器支持时用 v3，否则用 v2。",
  "User name for etcd. Without this line the credentials in the URL of a server count: `http://NAME:PASSWORD@HOST:2379`.":
    "etcd 用户名。未设置时使用服务器 URL 中的凭据：`http://NAME:PASSWORD@HOST:2379`。",
  "Password for etcd.": "etcd 密码。",
  "File of the private key for TLS with etcd.": "与 etcd 建立 TLS 所用的私钥文件。",
  "File of the certificate for TLS with etcd.": "与 etcd 建立 TLS 所用的证书文件。",
  "File of the CA certificates that verify the certificate of etcd.": "用于验证 etcd 证书的 CA 证书文件。",
  "URL of the Kubernetes API server.": "Kubernetes API 服务器的 URL。",
  "Service whose endpoints are the nodes.": "以各节点为端点的 Service。",
  "Source of the host part of the node names: the address, the address with dashes and `suffix`, or the host name of the pod with `suffix`.":
    "节点名中主机部分的来源：地址、以短横线连接的地址加 `suffix`，或 Pod 主机名加 `suffix`。",
  "Part before `@` of the node names.": "节点名中 `@` 之前的部分。",
  "Namespace of the service.": "Service 的命名空间。",
  "Suffix of a dns or hostname address, such as `pod.cluster.local`.": "dns 或 hostname 地址的后缀，如 `pod.cluster.local`。",
  "Name of this node, `Name@Host`. Host is an address or a host name that the other nodes can reach. The name cannot change while the node is a member of a cluster.":
    "本节点名称 `Name@Host`。Host 是其他节点可访问的地址或主机名。节点属于集群期间不能改名。",
  "File of Erlang terms that names the certificates for TLS between nodes.": "指定节点间 TLS 证书的 Erlang 项式文件。",
  "Secret that the nodes of a cluster share. Each node that proves it may join. Without it, or with `emqxsecretcookie`, the cluster makes its own secret, and new nodes need `cluster invite` once it has a login.":
    "集群各节点共用的密钥，能证明它的节点都可以加入。未设置或为 `emqxsecretcookie` 时，集群自行生成密钥；集群有了登录方式之后，新节点需要 `cluster invite`。",
  "Additional cookies that peers may have, separated by commas. They allow a change of the cookie node by node.":
    "额外接受的 cookie，以逗号分隔。用于逐个节点更换 cookie。",
  "File with at least 32 random bytes, the same on all nodes. With it, built-in users need no slow hash after a restart or on another node. Keep it apart from data and backups: with both, passwords can be guessed quickly.":
    "至少含 32 个随机字节的文件，所有节点须相同。有了它，内置用户在重启后或在其他节点登录时无需慢哈希。请与数据和备份分开保存：同时得到两者即可快速猜测密码。",
  "Directory of all data that must survive a restart.": "重启后须保留的数据所在的目录。",
  "Maximum memory of the node: a size, or off for no limit. Without this line: 80 % of the memory of the host or its control group.":
    "节点内存上限：一个大小，off 表示不限。未设置时为主机或 cgroup 内存的 80 %。",
  "Groups among which a new cluster divides its replicated sessions. With 1 every node stores all sessions, and with 12 three nodes store each. A node follows the cluster that it joins. `emqx_ctl durable divide` divides one that is in use. A division cannot be undone.":
    "新集群把复制会话分成的组数。为 1 时每个节点保存全部会话，为 12 时每个会话由三个节点保存。节点沿用所加入集群的方式。`emqx_ctl durable divide` 可划分正在使用的集群。划分不可撤销。",
  "A thread with many clients pauses for up to 0.4 ms if its core is nearly full. Their requests for replicated sessions wait for a common commit for up to 1 ms (2 ms in a cluster, 4 ms with twelve groups). That saves processor time. Choose `off` if such a delay matters.":
    "客户端很多的线程在其核心接近满载时，于两轮处理之间最多暂停 0.4 ms。在任何负载下，它都让复制会话的请求最多等待 1 ms 以合并提交（集群中为 2 ms，十二个会话组时为 4 ms）。这样节省 CPU。若在意此延迟请选 `off`。",
  "Reads from and writes to many clients in one system call, by io_uring, where the system allows it. Choose `off` if a filter of system calls ends processes that try.":
    "系统允许时，用 io_uring 在一次系统调用中读写多个客户端。若系统调用过滤器会因此终止进程，请选 `off`。",
  "Choose `replicant` for a node without a lasting disk. It serves clients, but has no vote on the replicated sessions.":
    "没有持久磁盘的节点请选择 `replicant`。它为客户端提供服务，但不参与复制会话的投票。",
  "Name of the availability zone or rack of this node. The voters of replicated sessions are chosen from different ones.":
    "本节点所在可用区或机架的名称。复制会话的投票节点会从不同的可用区中选出。",
  "Outdated TLS of clients: versions below 1.2, certificates signed with SHA-1, RSA keys below 2,048 bits. `allow` warns once a day of each kind. Without this line a listener whose `tls_versions` names such a version allows all three.":
    "客户端的过时 TLS：低于 1.2 的版本、SHA-1 签名的证书、小于 2,048 位的 RSA 密钥。`allow` 对每一类每天警告一次。没有此行时，`tls_versions` 中列出此类版本的监听器允许这三类。",
  "Number of threads that serve clients; 0 is one for each core.": "服务客户端的线程数；0 表示每核一个。",
  "Interval of the exports in `data/backup`. Without this line only one node writes them, within a tenth of its free disk.":
    "导出到 `data/backup` 的间隔。未配置此项时只有一个节点写入，且最多占用其磁盘剩余空间的十分之一。",
  "The age up to which backups are kept, such as `30d`. A plain number counts exports, and days of the continuous backup.":
    "备份的保留时长，如 `30d`。纯数字表示导出文件的个数，以及持续备份的天数。",
  "Place of the continuous backup: a directory, or `s3:RESOURCE/FOLDER` with the id of a resource of the type `backend_s3`.":
    "持续备份的位置：一个目录，或 `s3:RESOURCE/FOLDER`，其中 RESOURCE 为 `backend_s3` 类型资源的 ID。",
  "Public key of age, to which the continuous backup is encrypted. `flockmq backup key` makes one.":
    "用于加密持续备份的 age 公钥。可用 `flockmq backup key` 生成。",
  "Address on which this node listens for its peers. Without this line: all addresses, or only a loopback address in `node.name`.":
    "本节点监听其他节点的地址。未设置时为所有地址；`node.name` 为回环地址时只监听该地址。",
  "First port that this node tries for its peers, if `WITH_EPMD` is set.": "设置 `WITH_EPMD` 时，节点间通信尝试的起始端口。",
  "Last port that this node tries for its peers, if `WITH_EPMD` is set.": "设置 `WITH_EPMD` 时，节点间通信尝试的结束端口。",
  "Destination of log messages. A node in the background (`emqx start`) has no console and writes to files.":
    "日志输出位置。后台节点（`emqx start`）没有控制台，写入文件。",
  "Least severe level that is logged. `emqx_ctl log set-level` changes it at run time.":
    "记录的最低日志级别。可用 `emqx_ctl log set-level` 在运行时修改。",
  "Directory of the log files.": "日志目录。",
  "Name of the log file. Rotation appends `.1`, `.2` and so on.": "日志文件名。轮转时追加 `.1`、`.2` 等。",
  "Maximum length of the text of an event, in characters; -1 is no limit. Each field of an event has at most 1,024 characters.":
    "单条日志文本的最大字符数；-1 表示不限。每个字段最多 1,024 个字符。",
  "Format of a line: text, or one JSON object.": "每行的格式：文本或一个 JSON 对象。",
  "Starts a new log file when the current one is full.": "当前日志文件写满后新建文件。",
  "Size at which a log file is full.": "单个日志文件的大小上限。",
  "Number of log files that are kept.": "保留的日志文件数量。",
  "File with the changes by operators, below `log.dir`; `off` for none. `log.rotation.size` and `log.rotation.count` limit it too.":
    "`log.dir` 下的审计日志文件；`off` 表示不写。同样受 `log.rotation.size` 和 `log.rotation.count` 限制。",
  "Additional file for events of this level and of more severe ones, such as `log.error.file = error.log`.":
    "该级别及更严重日志的额外文件，如 `log.error.file = error.log`。",
  "Maximum number of events that wait to be written. Further events are dropped and counted.":
    "等待写入的日志条数上限。超出的被丢弃并计数。",
  "Back ends that are asked first whether a client may connect, separated by commas: `http`, `jwt`, `ldap`, `mnesia` (the built-in users), `mongo`, `mysql`, `pgsql`, `redis`. The others follow in the order in which they were switched on.":
    "认证时优先询问的后端，以逗号分隔：`http`、`jwt`、`ldap`、`mnesia`（内置用户）、`mongo`、`mysql`、`pgsql`、`redis`。其余按启用顺序排在后面。",
  "The same for authorization (ACL), with `file` for the rules of `acl_file`. These come last otherwise.":
    "发布和订阅授权的后端顺序，`file` 表示 `acl_file` 的规则，未列出时它排在最后。",
  "Effect of a back end that fails: `deny` refuses clients that no other back end lets in. With `ignore` the back end has no opinion, as in 4.4, and `allow_anonymous` may let everybody in.":
    "后端故障时的处理：`deny` 拒绝未被其他后端接受的客户端。`ignore` 与 4.4 一样忽略该后端，`allow_anonymous` 可能因此放行所有人。",
  "File of access rules. Without this line and this file, the rules of the shipped file count.":
    "访问规则文件。没有此行且没有该文件时，使用随附文件中的规则。",
  "Caches the decisions of the access rules for each client.": "为每个客户端缓存访问规则的判定。",
  "Time after which a cached decision expires.": "缓存判定的有效期。",
  "Maximum number of cached decisions for each client.": "每个客户端缓存的判定数上限。",
  "`COUNT, TIME, BAN TIME`: a client that connects COUNT times within TIME is banned for BAN TIME, if `enable_flapping_detect` is on in its zone.":
    "`COUNT, TIME, BAN TIME`：Zone 开启 `enable_flapping_detect` 时，在 TIME 内连接 COUNT 次的客户端被封禁 BAN TIME。",
  "Accepts clients that no authentication method knows. `auto`: only from this host, until the cluster has a user, a login source or a tenant. `without_username`: only if they send no user name. `false_quick_deny` refuses every client without a user name.":
    "接受所有认证方式都不认识的客户端。`auto`：只接受本机的客户端，直到集群有了用户、登录数据源或租户。`without_username`：只接受不发送用户名的客户端。`false_quick_deny` 拒绝所有没有用户名的客户端。",
  "Answer to a publish or subscribe that no access rule matches. `auto` allows until the first allowing rule or ACL source exists, and denies from then on. A rule of a tenant counts for that tenant alone, and a rule for `$` topics does not count.":
    "没有访问规则匹配时对发布或订阅的判定。`auto`：在出现第一条允许规则或 ACL 数据源之前允许，此后拒绝。租户的规则只影响该租户，针对 `$` 主题的规则不计。",
  "The ACL's check of reading. `auto`: each filter of a SUBSCRIBE, and no denied topic arrives by a wider filter. `subscribe`: only the filters. `delivery`: no filter, but each message needs an allowing rule before any back end. `both`: each filter and each message needs one.":
    "ACL 判定读取权限的方式。`auto`：检查 SUBSCRIBE 的每个过滤器，且被拒绝的主题不会经更宽的过滤器送达。`subscribe`：只检查过滤器。`delivery`：允许所有过滤器，每条消息都需要一条位于所有后端之前的允许规则。`both`：过滤器和消息都需要允许规则。",
  "Reaction to a packet that an access rule denies: ignore the packet, or disconnect the client. `auto` disconnects only for a message of QoS 1 or 2 before MQTT 5.0, whose acknowledgement cannot say no.":
    "报文被访问规则拒绝时的动作：忽略报文或断开客户端。`auto` 只对 MQTT 5.0 之前的 QoS 1 或 2 消息断开连接，因为其确认报文无法表示拒绝。",
  "Largest packet that a client may send, in bytes; 0 and `256MB` are no limit. A CONNECT of more than 64 KiB is always refused.":
    "客户端可发送的最大报文字节数；0 和 `256MB` 表示不限。超过 64 KiB 的 CONNECT 总是被拒绝。",
  "Maximum length of a client id, in characters.": "客户端 ID 的最大字符数。",
  "Maximum number of levels in a topic or filter; 0 is no limit.": "主题或过滤器的最大层级数；0 表示不限。",
  "Highest QoS with which a client may publish.": "客户端发布可用的最高 QoS。",
  "Largest topic alias that a client may use; 0 forbids topic aliases.": "客户端可用的最大主题别名；0 表示禁用。",
  "Allows clients to publish retained messages.": "允许客户端发布保留消息。",
  "Allows subscriptions with wildcards.": "允许通配符订阅。",
  "Allows shared subscriptions (`$share/…`, `$queue/…`).": "允许共享订阅（`$share/…`、`$queue/…`）。",
  "Where sessions are that outlive their connection: in `memory`, or on the disks of the cluster (`quorum`), so that they survive their node. A message for them is acknowledged when it is there. `local` is an older word, and means `quorum`.":
    "持久会话的存放位置：内存（`memory`），或集群的多个磁盘（`quorum`），节点丢失后仍在。消息存入该处后才被确认。`local` 是旧写法，等同于 `quorum`。",
  "Time that a client waits for a quorum of disks. After that it is refused with 0x97, or its connection ends, so that it tries again. `auto` is 5 s without a quorum, 30 s for a stalled disk or an election, and as long as one of two nodes needs to go on alone.":
    "客户端等待多数派落盘的时间。超时后以 0x97 拒绝，或断开连接，使其重试。`auto` 表示：没有多数派时等待 5 秒，磁盘停顿或选举时等待 30 秒，双节点之一即将独自继续时则一直等到那时。",
  "Allows exclusive subscriptions (`$exclusive/…`): only one client of the cluster can have such a filter at a time.":
    "允许排他订阅（`$exclusive/…`）：集群中同一时间只有一个客户端能订阅该过滤器。",
  "Does not deliver a client's own messages to it, as No Local of MQTT 5.0 does.":
    "不把客户端自己的消息投递给它，同 MQTT 5.0 的 No Local。",
  "Refuses client ids and user names with characters that MQTT advises against, such as control characters. Topics never have them.":
    "拒绝含有 MQTT 不建议字符（如控制字符）的客户端 ID 和用户名。主题始终不允许这些字符。",
  "Response information for MQTT 5.0 clients that request it.": "提供给请求它的 MQTT 5.0 客户端的响应信息。",
  "Refuses banned clients.": "拒绝被封禁的客户端。",
  "Bans clients that connect too often (`flapping_detect_policy`).": "封禁连接过于频繁的客户端（`flapping_detect_policy`）。",
  "Group of built-in users whose passwords `emqx_auth_mnesia` accepts in this zone. Without a line: the default group.":
    "`emqx_auth_mnesia` 在此 Zone 接受哪个内置用户组的密码。未设置时为默认组。",
  'Answers a wrong user name or password with "not authorized", not with "bad user name or password".':
    "用户名或密码错误时回复“未授权”，而非“用户名或密码错误”。",
  "Lets clients in by their pre-shared key alone, without a password. Its identity becomes their user name.":
    "仅凭预共享密钥接受客户端，无需密码。其身份成为用户名。",
  "Ignores user names and passwords: `allow_anonymous` alone accepts or refuses all clients of this zone.":
    "忽略用户名和密码：仅由 `allow_anonymous` 决定是否接受此 Zone 的客户端。",
  "The only systems that are asked whether a client of this zone may connect, in this order, with the names of `auth_order`. Without a name all are asked.":
    "此 Zone 认证时只按此顺序询问这些系统，名称同 `auth_order`。留空则询问全部。",
  "The same for authorization (ACL), with the names of `acl_order`.":
    "此 Zone 的发布和订阅授权只询问这些系统，名称同 `acl_order`。",
  "Uses the user name as client id.": "用用户名作为客户端 ID。",
  "Maximum time until a new connection has sent its CONNECT.": "新连接发送 CONNECT 的时限。",
  "Longest keep-alive in seconds for MQTT 5.0 clients. It replaces a longer one, and none at all; 0 is no limit.":
    "MQTT 5.0 客户端的最长保活秒数。它替代更长的保活时间，也用于未设保活的客户端；0 表示不限制。",
  "Longest session expiry interval that an MQTT 5.0 client gets. Without this line there is no limit.":
    "MQTT 5.0 客户端可获得的最长会话过期间隔。没有这一行则不限制。",
  "Accepts clients without a client id, and assigns them one.": "接受没有客户端 ID 的客户端，并为其分配一个。",
  "Text with which the client id in a CONNECT must begin. Other clients are refused.":
    "CONNECT 中的客户端 ID 必须以此文本开头。其他客户端会被拒绝。",
  "Versions of MQTT that are refused, separated by commas: `3.1`, `3.1.1`, `5.0`. Clients of gateways count as 5.0.":
    "被拒绝的 MQTT 版本，以逗号分隔：`3.1`、`3.1.1`、`5.0`。网关的客户端算作 5.0。",
  "Keep-alive in seconds that replaces the one an MQTT 5.0 client asks for.": "替代 MQTT 5.0 客户端所请求值的保活秒数。",
  "A connection is closed after 2 × this factor × its keep-alive without a packet.":
    "连接在 2 × 此系数 × 保活时间内没有报文则被关闭。",
  "Maximum number of subscriptions of a client; 0 is no limit.": "每个客户端的最大订阅数；0 表示不限。",
  "Delivers a message with the higher QoS of message and subscription.": "按消息和订阅中较高的 QoS 投递。",
  "Maximum number of unacknowledged QoS 1 and 2 messages to a client; 0 is no limit. A higher number is faster over networks with a long delay; with a lower one less is repeated after a reconnect.":
    "发给一个客户端而未确认的 QoS 1、2 消息上限；0 表示不限。值大则在高延迟网络中更快，值小则重连后重发更少。",
  "Maximum number of QoS 2 messages from a client that wait for its PUBREL; 0 is no limit.":
    "一个客户端等待 PUBREL 的 QoS 2 消息上限；0 表示不限。",
  "Time after which a QoS 2 message no longer waits for its PUBREL; 0 is never. A later repetition then arrives twice.":
    "QoS 2 消息等待 PUBREL 的时限；0 表示不限。超时后重发的消息会到达两次。",
  "Time that the session of an MQTT 3.1 or 3.1.1 client without clean session outlives its connection. A new value also holds for absent clients. With `infinity` only a shortage ends sessions, and only those that were never resumed.":
    "未设 clean session 的 MQTT 3.1 或 3.1.1 客户端断开后，会话保留的时间。新值对离线的客户端同样生效。设为 `infinity` 时，只有资源不足才会结束会话，且仅限从未恢复过的会话。",
  "Maximum number of messages in the queue of an absent or slow client; 0 is no limit.":
    "离线或慢速客户端的队列长度上限；0 表示不限。",
  "Maximum size of the messages in that queue; 0 is no limit. With `auto` a replicated queue may occupy a quarter of the smallest disk, and one in memory has 1GB.":
    "该队列中消息的总大小上限；0 表示不限。设为 `auto` 时，复制的队列最多可占用最小磁盘的四分之一，内存中的队列为 1GB。",
  "Maximum number of QoS 0 messages in the queue of a session with `quorum`; 0 is no limit. The oldest are dropped.":
    "`quorum` 会话的队列中 QoS 0 消息的最大数量；0 表示不限。超出时丢弃最旧的消息。",
  "Reaction of a full queue. `auto` holds its publishers back unless that would starve others, and drops with a `max_mqueue_len`. The other values always drop the oldest message, or never. Only sessions with `quorum` can hold publishers back.":
    "队列满时的处理方式。`auto` 会暂停其发布者，除非这会使其他接收方收不到消息；设置了 `max_mqueue_len` 时则丢弃。另外两个值分别为总是丢弃最旧的消息和从不丢弃。只有 `quorum` 会话能暂停发布者。",
  "Priorities of topics in that queue, such as `topic/1=10,topic/2=8`. A message with a higher priority is delivered first.":
    "队列中主题的优先级，如 `topic/1=10,topic/2=8`。优先级高的先投递。",
  "Position of topics without a priority: before or after all others.": "未设优先级的主题排在最前还是最后。",
  "Queues QoS 0 messages too.": "QoS 0 消息也进入队列。",
  "`MESSAGES|SIZE`, such as `10000|64MB`: a client loses its connection and session if more messages or bytes wait for it; 0 is no limit. `default`: only `max_mqueue_len` and the memory of the node limit them.":
    "`MESSAGES|SIZE`，如 `10000|64MB`：积压的消息数或字节数超限时，客户端失去连接和会话；0 表示不限。`default`：只受 `max_mqueue_len` 和节点内存限制。",
  "Maximum number of messages that a client may publish in a time, such as `10,1m`.":
    "客户端在一段时间内可发布的消息数，如 `10,1m`。",
  "Maximum number of messages that a connection may send in a time, such as `100,10s`.":
    "连接在一段时间内可发送的消息数，如 `100,10s`。",
  "Maximum number of bytes that a connection may send in a time, such as `100KB,10s`.":
    "连接在一段时间内可发送的字节数，如 `100KB,10s`。",
  "Maximum number of messages of a connection that are routed in a time, such as `100,10s`.":
    "单个连接在一段时间内被路由的消息上限，如 `100,10s`。",
  "Maximum number of messages of all connections together that are routed in a time, such as `100,10s`.":
    "所有连接在一段时间内被路由的消息总上限，如 `100,10s`。",
  "Activates the alarm `conn_congestion/CLIENTID/USERNAME` when a client reads more slowly than it gets messages.":
    "客户端读取跟不上消息速度时，触发告警 `conn_congestion/CLIENTID/USERNAME`。",
  "Time without congestion after which that alarm ends.": "拥塞消失多久后告警结束。",
  "Address of a listener for MQTT over TCP: a port, an address with a port, or the absolute path of a Unix socket.":
    "MQTT TCP 监听器的地址：端口、地址加端口，或 Unix 套接字的绝对路径。",
  "Maximum number of clients that are connected through this listener.": "此监听器的最大连接数。",
  "Maximum number of clients that connect per second; 0 is no limit. It also bounds the guessing of passwords.":
    "每秒最大新建连接数；0 表示不限制。它也限制了猜测密码的速度。",
  "Zone of the clients of this listener.": "此监听器的客户端所属的 Zone。",
  "Rule for the source addresses of connections: `allow all`, `deny 10.0.0.0/8`. The first matching rule counts, in the order of their numbers. An address without a matching rule is accepted.":
    "来源地址规则：`allow all`、`deny 10.0.0.0/8`。按编号顺序，第一条匹配的生效。没有规则匹配则接受。",
  "Reads the client's address from the PROXY protocol header of a load balancer, version 1 or 2.":
    "从负载均衡器的 PROXY 协议头（版本 1 或 2）读取客户端地址。",
  "Maximum time until that header is complete; 3 s without this line.": "接收完整协议头的时限；未设置时为 3 秒。",
  "Takes the user name from the common name of the client certificate, which a load balancer sends by PROXY protocol version 2.":
    "用负载均衡器经 PROXY 协议版本 2 传来的客户端证书 CN 作为用户名。",
  "Takes the client id from the common name of the client certificate, which a load balancer sends by PROXY protocol version 2.":
    "用负载均衡器经 PROXY 协议版本 2 传来的客户端证书 CN 作为客户端 ID。",
  "Maximum number of connections that wait to be accepted.": "等待接受的连接数上限。",
  "Maximum time that a client may read nothing while data waits for it.": "有数据待发时，客户端不读取的最长时间。",
  "Closes a client that exceeds `send_timeout`.": "关闭超过 `send_timeout` 的客户端。",
  "Receive buffer of the kernel for each socket.": "每个套接字的内核接收缓冲区。",
  "Send buffer of the kernel for each socket.": "每个套接字的内核发送缓冲区。",
  "Sends small packets at once (TCP_NODELAY).": "立即发送小报文（TCP_NODELAY）。",
  "Address of a listener for MQTT over TLS: a port, an address with a port, or the absolute path of a Unix socket.":
    "MQTT TLS 监听器的地址：端口、地址加端口，或 Unix 套接字的绝对路径。",
  "Versions of TLS, separated by commas: tlsv1.3, tlsv1.2, tlsv1.1, tlsv1. Without this line: the first two. If the list has a gap, the versions below it are off.":
    "TLS 版本，以逗号分隔：tlsv1.3、tlsv1.2、tlsv1.1、tlsv1。未设置时为前两个。列表不连续时，缺口以下的版本不启用。",
  "Cipher suites by their OpenSSL names, separated by commas. Unsupported ones (`DHE-…`, `ECDH-…`, RC4) are skipped and logged. If none is left, the node does not start.":
    "密码套件的 OpenSSL 名称，以逗号分隔。不支持的（`DHE-…`、`ECDH-…`、RC4）被跳过并记入日志。若无一可用，节点不会启动。",
  "Cipher suites for pre-shared keys (`psk.file.path`), such as `PSK-AES128-CBC-SHA,PSK-AES256-CBC-SHA`. They limit the listener to TLS 1.2 and older. Without `ciphers` it accepts only clients with such a key.":
    "预共享密钥（`psk.file.path`）的密码套件，如 `PSK-AES128-CBC-SHA,PSK-AES256-CBC-SHA`。监听器因此限于 TLS 1.2 及以下。未设 `ciphers` 时只接受持有此类密钥的客户端。",
  "Maximum time for the TLS handshake.": "TLS 握手时限。",
  "Maximum number of intermediate certificates in the chain of a client.": "客户端证书链中的中间证书数上限。",
  "Password of an encrypted private key.": "加密私钥的密码。",
  "File of the private key. Several files are separated by commas, one for each certificate and in the same order.":
    "私钥文件。多个文件以逗号分隔，与证书按顺序一一对应。",
  "File of the certificate and its chain. Several files are separated by commas: a client that sends a server name (SNI) gets the first certificate for that name, every other client the first one.":
    "证书及证书链文件。多个文件以逗号分隔：发送 SNI 的客户端得到第一张匹配的证书，其他客户端得到第一张。",
  "File of the CA certificates that verify client certificates.": "用于验证客户端证书的 CA 证书文件。",
  "`verify_peer` asks clients for a certificate and verifies it, `verify_none` does not.":
    "`verify_peer` 请求并验证客户端证书，`verify_none` 不请求。",
  "Trusted certificates of `cacertfile`: the last one (`true`, `cacert_from_cacertfile`) or the last two (`two_cacerts_from_cacertfile`). Without this line `node.partial_chains` decides.":
    "`cacertfile` 中受信任的证书：最后一张（`true`、`cacert_from_cacertfile`）或最后两张（`two_cacerts_from_cacertfile`）。未设置时由 `node.partial_chains` 决定。",
  "`allow` trusts every certificate of a `cacertfile`. With `deny` the chain of a client must end at a root of that file, on all listeners, gateways and HTTPS ports. Only an `ssl` listener with `partial_chain` is exempt.":
    "`allow` 信任 `cacertfile` 中的每张证书。设为 `deny` 时，在所有监听器、网关和 HTTPS 端口上，客户端的证书链都必须止于该文件中的根证书。只有设置了 `partial_chain` 的 `ssl` 监听器例外。",
  "`strict` lets listeners and gateways refuse a client if `nsCertType` or an extended key usage anywhere in its chain is not for clients. `basic` checks only the usages of the client's own certificate.":
    "设为 `strict` 时，若证书链中任何一处的 `nsCertType` 或扩展密钥用途不适用于客户端，监听器和网关将拒绝该客户端。`basic` 只检查客户端自身证书的用途。",
  "Extended key usages that a client certificate must have, separated by commas: `clientAuth`, `serverAuth`, … or `OID:1.2.3`.":
    "客户端证书必须具有的扩展密钥用途，以逗号分隔：`clientAuth`、`serverAuth` 等，或 `OID:1.2.3`。",
  "Refuses clients without a certificate, if `verify` is `verify_peer`.": "`verify` 为 `verify_peer` 时，拒绝没有证书的客户端。",
  "Allows clients to resume TLS sessions.": "允许客户端恢复 TLS 会话。",
  "Prefers cipher suites in the order of `ciphers`, not of the client.": "按 `ciphers` 而非客户端的顺序选择密码套件。",
  "Takes the user name from the client certificate, not from the CONNECT: its common name (`cn`), its distinguished name (`dn`; `rfc2253` spells it as OpenSSL does), all of it in base64 (`crt`, `pem`), or its MD5 hash in hexadecimal (`md5`).":
    "用户名取自客户端证书而非 CONNECT：通用名（`cn`）、专有名称（`dn`；`rfc2253` 采用 OpenSSL 的写法）、整张证书的 base64（`crt`、`pem`）或其十六进制 MD5（`md5`）。",
  "Takes the client id from the client certificate, not from the CONNECT; the values are those of `peer_cert_as_username`.":
    "客户端 ID 取自客户端证书而非 CONNECT；取值同 `peer_cert_as_username`。",
  "Lets clients in by their certificate alone, without a password. Needs `verify = verify_peer`, and `peer_cert_as_username` or `peer_cert_as_clientid`.":
    "仅凭证书接受客户端，无需密码。需要 `verify = verify_peer`，以及 `peer_cert_as_username` 或 `peer_cert_as_clientid`。",
  "Staples the OCSP status of the server certificate to the handshake.": "在握手中装订服务器证书的 OCSP 状态。",
  "URL of the OCSP responder.": "OCSP 响应器的 URL。",
  "File of the certificate of the issuer.": "颁发者的证书文件。",
  "Interval between requests to the OCSP responder.": "请求 OCSP 响应器的间隔。",
  "Maximum time for an answer of the OCSP responder.": "OCSP 响应器的响应时限。",
  "Looks up client certificates in revocation lists (CRL). A client is refused if its issuer has no list.":
    "在吊销列表（CRL）中检查客户端证书。颁发者没有列表时拒绝客户端。",
  "URLs of revocation lists, separated by commas. The node fetches them by HTTP when it starts and then every `crl_cache_refresh_interval`.":
    "吊销列表的 URL，以逗号分隔。节点在启动时及每隔 `crl_cache_refresh_interval` 通过 HTTP 获取。",
  "File of revocation lists, PEM or DER. A client is refused if its certificate is revoked or its issuer has no list there. EMQ X does not have this setting.":
    "吊销列表文件，PEM 或 DER。证书已吊销或其中没有颁发者的列表时拒绝客户端。EMQ X 没有此配置。",
  "Maximum time to fetch a revocation list.": "获取吊销列表的时限。",
  "Interval at which revocation lists are fetched.": "获取吊销列表的间隔。",
  "Address of a listener for MQTT over QUIC: a UDP port, or an address with a port. A client opens one bidirectional stream and speaks MQTT on it; the ALPN is `mqtt`.":
    "MQTT QUIC 监听器的地址：UDP 端口，或地址加端口。客户端打开一个双向流传输 MQTT；ALPN 为 `mqtt`。",
  "Cipher suites by their OpenSSL names, separated by commas. Unsupported ones (no forward secrecy, CBC, CCM) are skipped and logged. If none is left, the node does not start.":
    "密码套件的 OpenSSL 名称，以逗号分隔。不支持的（无前向保密、CBC、CCM）被跳过并记入日志。若无一可用，节点不会启动。",
  "Password of an encrypted private key (PKCS #8, AES).": "加密私钥（PKCS #8、AES）的密码。",
  "Address of a listener for MQTT over WebSocket: a port, an address with a port, or the absolute path of a Unix socket.":
    "MQTT WebSocket 监听器的地址：端口、地址加端口，或 Unix 套接字的绝对路径。",
  "Path in the URL of the WebSocket; `*` is any path.": "WebSocket URL 中的路径；`*` 表示任意路径。",
  "Path in the URL of the WebSocket.": "WebSocket URL 中的路径。",
  "Refuses clients that name no subprotocol.": "拒绝未指定子协议的客户端。",
  "Accepted subprotocols, separated by commas.": "接受的子协议，以逗号分隔。",
  "HTTP header in which one of `node.trusted_proxies` names the client's address. If this line is set and that one is not, the header counts from every host, and clients can forge it. Ignored if `proxy_protocol` is on.":
    "`node.trusted_proxies` 中的代理用来给出客户端地址的 HTTP 头。如果设置了本行而未设置该项，则来自任何主机的该头都有效，客户端可以伪造。开启 `proxy_protocol` 时忽略。",
  "Addresses or networks of HTTP proxies, separated by commas. Only their `X-Forwarded-For` counts, on WebSocket listeners and HTTP ports.":
    "HTTP 代理的地址或网段，以逗号分隔。在 WebSocket 监听器和 HTTP 端口上，只有它们的 `X-Forwarded-For` 有效。",
  "HTTP header with the client's port from a proxy, under the same conditions.":
    "代理传递客户端端口的 HTTP 头，条件与地址头相同。",
  "Maximum time that a connection may be silent before its CONNECT.": "连接在 CONNECT 之前可静默的最长时间。",
  "Maximum size of a WebSocket frame in bytes. Without this line and with 0: 16 MiB.":
    "WebSocket 帧的最大字节数。未设置或为 0 时是 16 MiB。",
  "Checks the Origin header of browsers.": "检查浏览器的 Origin 头。",
  "Accepts clients without an Origin header.": "接受没有 Origin 头的客户端。",
  "Accepted origins, separated by commas.": "接受的来源，以逗号分隔。",
  "Compresses messages for clients that offer permessage-deflate. It saves bandwidth, and costs CPU time and memory.":
    "为提供 permessage-deflate 的客户端压缩消息。节省带宽，但消耗 CPU 时间和内存。",
  "Effort of the compression. With `none` only clients compress.": "压缩级别。为 `none` 时只有客户端压缩。",
  "Memory of a compressor for one block, from 1 to 9. Each step doubles it.":
    "压缩器用于一个块的内存，取值 1 到 9。每增加一级，内存翻倍。",
  "Compression strategy of zlib. `default` suits text and JSON.": "zlib 的压缩策略。`default` 适合文本和 JSON。",
  "Lets messages to a client refer to earlier ones. Short messages shrink more, but each connection needs a compressor.":
    "允许发往客户端的消息引用之前的消息。短消息压缩得更小，但每个连接需要一个压缩器。",
  "Lets messages from a client refer to earlier ones. The node then keeps a window for each connection.":
    "允许来自客户端的消息引用之前的消息。节点因此为每个连接保留一个窗口。",
  "Window for messages to a client, from 8 (256 bytes) to 15 (32 KiB).":
    "发往客户端的消息所用的窗口，取值 8（256 字节）到 15（32 KiB）。",
  "Window for messages from a client, from 8 to 15. A client that does not offer this parameter uses 15.":
    "来自客户端的消息所用的窗口，取值 8 到 15。未提供此参数的客户端使用 15。",
  "Address of a listener for MQTT over WebSocket with TLS: a port, an address with a port, or the absolute path of a Unix socket.":
    "MQTT WebSocket（TLS）监听器的地址：端口、地址加端口，或 Unix 套接字的绝对路径。",
  "File that lists the modules and whether they are on.": "记录各模块是否启用的文件。",
  "QoS of the `$SYS` messages about clients that connect and disconnect.": "客户端上下线 `$SYS` 消息的 QoS。",
  "Maximum number of delayed messages (`$delayed/SECONDS/TOPIC`) on a node; 0 is no limit.":
    "每个节点的延迟消息（`$delayed/SECONDS/TOPIC`）上限；0 表示不限。",
  "`FILTER REGEX TARGET`: rewrites the topics of messages and the filters of subscriptions. `emqx_mod_rewrite` must be on.":
    "`FILTER REGEX TARGET`：重写消息的主题和订阅的过滤器。须启用 `emqx_mod_rewrite`。",
  "A rewrite rule only for messages.": "仅用于消息的重写规则。",
  "A rewrite rule only for subscriptions.": "仅用于订阅的重写规则。",
  "Filter that the server subscribes for each client that connects. The levels `%c` and `%u` are its client id and user name. `emqx_mod_subscription` must be on.":
    "服务器为每个连接的客户端订阅的过滤器。层级 `%c` 和 `%u` 为其客户端 ID 和用户名。须启用 `emqx_mod_subscription`。",
  "QoS of that subscription.": "该订阅的 QoS。",
  "With 1, a client of MQTT 5.0 does not get its own messages.": "为 1 时，MQTT 5.0 客户端不接收自己的消息。",
  "With 1, a client of MQTT 5.0 gets the retain flag as it was published.":
    "为 1 时，MQTT 5.0 客户端收到的保留标志与发布时相同。",
  "Retained messages for a client of MQTT 5.0. 0: at each connect. 1: if the subscription is new. 2: never.":
    "何时向 MQTT 5.0 客户端发送保留消息。0：每次连接时。1：仅新订阅。2：从不。",
  "Time of a message above which its subscription is listed as slow. `emqx_mod_slow_subs` must be on.":
    "消息耗时超过此值，其订阅即列为慢订阅。须启用 `emqx_mod_slow_subs`。",
  "Time after which a subscription that is no longer slow leaves the list.": "订阅不再慢之后多久移出列表。",
  "Maximum number of slow subscriptions that a node lists, up to 1,000.": "每个节点列出的慢订阅数上限，最多 1,000。",
  "Time that is measured, from the arrival of a message at the broker. internal: until it is sent to the client. whole, response: with QoS 1 and 2 until the client acknowledges it.":
    "从消息到达 Broker 起的计时范围。internal：到发给客户端为止。whole、response：QoS 1、2 到客户端确认为止。",
  "Directory of the configuration files of the plugins.": "插件配置文件的目录。",
  "Plugins that are loaded beside those of `plugins.loaded_file`, separated by commas, such as `emqx_auth_jwt`.":
    "除 `plugins.loaded_file` 之外还要加载的插件，以逗号分隔，例如 `emqx_auth_jwt`。",
  "File that lists the plugins and whether they are on. Without `emqx_retainer` in it no message is retained.":
    "记录各插件是否启用的文件。其中没有 `emqx_retainer` 时不保留消息。",
  "Interval at which the topics under `$SYS` are published.": "发布 `$SYS` 主题的间隔。",
  "Interval at which uptime and time of day are published under `$SYS`.": "在 `$SYS` 下发布运行时长和当前时间的间隔。",
  "Looks up each client id on all nodes, so that a client finds its session from every node. off: looks it up on this node only.":
    "在所有节点上查找客户端 ID，使客户端从任一节点都能找到会话。off：只在本节点查找。",
  "Nodes whose disks count for `mqtt.session_durability = quorum`, if the cluster has so many. More than half of them have to run: 3 survive the loss of one, 5 that of two. Other nodes keep a copy without a vote.":
    "`mqtt.session_durability = quorum` 时参与投票的节点数（集群足够大时）。须过半运行：3 个可容忍丢失 1 个，5 个可容忍 2 个。其他节点保存副本但不投票。",
  "Time after which one of two nodes goes on with the replicated sessions alone. Messages may then come twice. With `off` it waits for the other node. A value of up to 10 s is that for a silent node: it is shorter for a process that has ended, and longer for a stalled disk.":
    "双节点集群中，一个节点等待多久后独自继续提供复制会话。此后消息可能重复。`off` 表示一直等待另一个节点。不超过 10 秒的值针对无响应的节点：对方进程已结束时等待更短，磁盘停顿时等待更长。",
  "Bytes a second that a node sends from its disk to nodes that catch up, beside new messages; 0 is no limit.":
    "节点每秒从磁盘发给正在追赶的节点的字节数，不含新消息；0 表示不限。",
  "Choice of the member of a shared group that gets a message.": "共享组中选择接收成员的策略。",
  "`broker.shared_subscription_strategy` for one group.": "单个组的 `broker.shared_subscription_strategy`。",
  "Sends a QoS 1 or 2 message for a shared group to a member that is connected and has space in its queue, if there is one.":
    "共享组的 QoS 1、2 消息优先发给在线且队列未满的成员。",
  "Publishes a client as disconnected under `$SYS` when another connection discards its session.":
    "会话被另一连接丢弃时，在 `$SYS` 下发布客户端下线。",
  "Publishes a client as disconnected under `$SYS` when another connection takes over its session.":
    "会话被另一连接接管时，在 `$SYS` 下发布客户端下线。",
  "Interval at which the use of the processors is checked.": "检查 CPU 使用率的间隔。",
  "Use of the processors at which the alarm `high_cpu_usage` begins.": "触发告警 `high_cpu_usage` 的 CPU 使用率。",
  "Use of the processors at which the alarm `high_cpu_usage` ends.": "解除告警 `high_cpu_usage` 的 CPU 使用率。",
  "Interval at which the memory of the host, or of the container if it has a limit, is checked.":
    "检查主机内存（容器有限额时为容器内存）的间隔。",
  "Use of this memory above which the alarm `high_system_memory_usage` is active.":
    "触发告警 `high_system_memory_usage` 的内存使用率。",
  "Reports of the beginning and the end of an alarm: `log`, `publish` (under `$SYS/brokers/NODE/alarms/`) or both.":
    "告警开始和结束的通知方式：`log`、`publish`（在 `$SYS/brokers/NODE/alarms/` 下）或两者。",
  "Maximum number of past alarms that a node keeps.": "每个节点保留的历史告警数上限。",
  "Time for which past alarms are kept.": "历史告警的保留时间。",
  "URL of a receiver that takes the OpenTelemetry protocol over HTTP, `http://127.0.0.1:4318`. Without it nothing is sent.":
    "通过 HTTP 接收 OpenTelemetry 协议的 URL，如 `http://127.0.0.1:4318`。未设置时不发送。",
  "Headers of each request, `Authorization=Bearer TOKEN,NAME=VALUE`. They are not shown anywhere.":
    "每个请求的头，如 `Authorization=Bearer TOKEN,NAME=VALUE`。不会在任何地方显示。",
  "Time between two requests.": "两次请求的间隔。",
  "Sends the metrics of `GET /metrics`.": "发送 `GET /metrics` 的指标。",
  "Sends the message traces, as spans.": "把被跟踪的消息作为 span 发送。",
  "URL that is asked whether a client may connect, with `http` or `https`. The two default URLs count only if the file has none of them.":
    "认证请求的 URL，`http` 或 `https`。两个默认 URL 仅在文件中一个都未设置时生效。",
  "Method of this request: `post` sends the parameters in the body, `get` behind the path.":
    "此请求的方法：`post` 把参数放在请求体中，`get` 放在路径之后。",
  "Header of this request. The first `_` of its name stands for `-`. With `post`, `content_type` selects the form of the body: `application/x-www-form-urlencoded`, which counts without a line, or `application/json`.":
    "此请求的头。名称中的第一个 `_` 表示 `-`。使用 `post` 时，`content_type` 决定请求体格式：`application/x-www-form-urlencoded`（默认）或 `application/json`。",
  "Parameters of this request, as `name=value,name=value`. These values are replaced: `%u` user name, `%c` client id, `%P` password, `%a` address of the client, `%p` port of the listener, `%r` protocol, `%C` common name and `%d` subject of its certificate, `%m` mountpoint.":
    "此请求的参数，形如 `name=value,name=value`。占位符：`%u` 用户名，`%c` 客户端 ID，`%P` 密码，`%a` 客户端地址，`%p` 监听端口，`%r` 协议，`%C` 证书 CN，`%d` 证书主体，`%m` 挂载点。",
  "URL that is asked whether a client that may connect is a superuser. Without it there are none.":
    "查询已通过认证的客户端是否为超级用户的 URL。未设置时没有超级用户。",
  "Method of this request.": "此请求的方法。",
  "Header of this request.": "此请求的头。",
  "Parameters of this request, as for `auth_req`.": "此请求的参数，同 `auth_req`。",
  "URL that is asked whether a client may publish or subscribe.": "发布和订阅授权请求的 URL。",
  "Parameters of this request, as for `auth_req`, without a password. `%A` is 1 for subscribing and 2 for publishing, `%t` is the topic or the filter, `%Q` the QoS and `%R` the retain flag, 0 or 1.":
    "此请求的参数，同 `auth_req`，但没有密码。`%A` 订阅为 1、发布为 2，`%t` 是主题或过滤器，`%Q` 是 QoS，`%R` 是保留标志（0 或 1）。",
  "Time limit for an answer. A number without a unit is in milliseconds.": "响应时限。不带单位时为毫秒。",
  "Time limit for a new connection.": "建立连接的时限。",
  "Most connections for each of the three requests. They stay open. Each has one request at a time.":
    "三种请求各自的最大连接数。连接保持打开，每个同时只处理一个请求。",
  "Certificates of the authorities that may vouch for the service. Without a file, those of the system count.":
    "用于验证服务的 CA 证书。未设置时使用系统证书。",
  "Certificate of the node, if the service wants one.": "节点的证书，服务要求时使用。",
  "Private key of this certificate.": "此证书的私钥。",
  "`true`: the certificate of the service is checked. Otherwise anybody between the node and the service can read all passwords.":
    "`true`：验证服务的证书。否则中间人可以读取所有密码。",
  "Name that the certificate must have, if it is not the one in the URL. `disable`: any name.":
    "证书须包含的名称（与 URL 不同时）。`disable`：任意名称。",
  "Secret of tokens that are signed with HS256, HS384 or HS512.": "用 HS256、HS384 或 HS512 签名的令牌的密钥。",
  "Secret of tokens that are signed with HS256, HS384 or HS512. Everybody knows `emqxsecret`: it does not count beside a public key or a key set.":
    "用 HS256、HS384 或 HS512 签名的令牌的密钥。`emqxsecret` 众所周知：与公钥或密钥集同时存在时不生效。",
  "URL of a key set (JWKS). Tokens that name one of its keys (`kid`) are checked with that key.":
    "密钥集（JWKS）的 URL。令牌用其 `kid` 指定的密钥验证。",
  "Time after which the node fetches the key set again. It also does so when a token names an unknown key.":
    "重新获取密钥集的间隔。令牌指定未知密钥时也会获取。",
  "Time limit for fetching the key set, with DNS and TLS.": "获取密钥集的时限，包括 DNS 和 TLS。",
  "Field of the CONNECT packet with the token: `password` or `username`.": "CONNECT 中携带令牌的字段：`password` 或 `username`。",
  "File with the public key of tokens that are signed with RSA, ECDSA or EdDSA, in PEM format.":
    "RSA、ECDSA 或 EdDSA 令牌的公钥文件，PEM 格式。",
  "`on`: a token must have the claims of the lines `auth.jwt.verify_claims.NAME`.":
    "`on`：令牌必须具有 `auth.jwt.verify_claims.NAME` 指定的声明。",
  "Text that the claim of this name must have. `%u` is the user name of the client, `%c` its client id. `aud` may be a list that has this text.":
    "此声明必须具有的值。`%u` 是用户名，`%c` 是客户端 ID。`aud` 可以是包含该值的列表。",
  "Claim with the ACL of the client: an object with lists of topic filters, `pub`, `sub` and `all`.":
    "携带客户端权限的声明：含主题过滤器列表 `pub`、`sub` 和 `all` 的对象。",
  "Addresses of the directory servers, separated by commas. The first that answers is used.":
    "目录服务器地址，以逗号分隔。使用第一个有响应的。",
  "Port of all servers. With `ssl = true` it is usually 636.": "所有服务器的端口。`ssl = true` 时通常为 636。",
  "Most connections for `bind_as_user`. One more carries all searches.":
    "`bind_as_user` 的最大连接数。另有一个连接承担所有搜索。",
  "Account that searches for the clients. It needs permission to read their password hashes, except with `bind_as_user`.":
    "搜索客户端所用的账号。除非使用 `bind_as_user`，它须有权读取密码哈希。",
  "Password of this account.": "此账号的密码。",
  "Time for an answer.": "响应时限。",
  "Time limit for a new connection, with DNS, TLS and the authentication of the node.":
    "建立连接的时限，包括 DNS、TLS 和节点登录。",
  "`true`: TLS from the first byte (`ldaps`). STARTTLS is not available.":
    "`true`：从第一个字节起使用 TLS（`ldaps`）。不支持 STARTTLS。",
  "Certificate of the node, if the servers want one.": "节点的证书，服务器要求时使用。",
  "Certificates of the authorities that may vouch for the servers. Without a file, those of the system count.":
    "用于验证服务器的 CA 证书。未设置时使用系统证书。",
  "`verify_peer`: the certificates of the servers are checked. Otherwise anybody between the node and the server can read all passwords.":
    "`verify_peer`：验证服务器证书。否则中间人可以读取所有密码。",
  "Name that the certificates must have, if it is not that of the server's address. `disable`: any name.":
    "证书须包含的名称（与服务器地址不同时）。`disable`：任意名称。",
  "Entry above the clients.": "客户端条目的上级条目。",
  "Object class of the clients' entries, unless there are `auth.ldap.filters`.":
    "客户端条目的对象类，未设置 `auth.ldap.filters` 时使用。",
  "Entry at which the search for a client begins; entries below are found too. `${user}` is the user name, and `${username_attr}` and `${device_dn}` are these settings.":
    "搜索客户端的起始条目，包含其下级。`${user}` 是用户名，`${username_attr}` 和 `${device_dn}` 是对应的配置。",
  "Attribute that a client's entry must have with the value of the same number. The numbers are sorted as text: 10 comes before 2. It may have the placeholders of `auth.ldap.custom_base_dn`.":
    "客户端条目须具有的属性，其值由同编号的配置给出。编号按文本排序：10 在 2 之前。可使用 `auth.ldap.custom_base_dn` 的占位符。",
  "Value of this attribute, with the placeholders of `auth.ldap.custom_base_dn`.":
    "此属性的值，占位符同 `auth.ldap.custom_base_dn`。",
  "Joins the filters up to this one with the next. The last one has no such line.":
    "把此前的过滤条件与下一个连接起来。最后一个不设此项。",
  "`true`: the directory checks the password, by a bind as the client. `false`: the node compares it with the hash in the entry.":
    "`true`：以客户端身份绑定，由目录验证密码。`false`：节点与条目中的哈希比较。",
  "Attribute with the user name.": "存放用户名的属性。",
  "Attribute with the password hash.": "存放密码哈希的属性。",
  "Hash of the passwords that `emqx_ctl users import` takes from EMQ X 4.4. Set it as it was there before the import.":
    "`emqx_ctl users import` 从 EMQ X 4.4 导入的密码所用的哈希。请在导入前设为原值。",
  "Hash of the passwords of users and client ids that are set on this node. After a start a core verifies some 30 of `argon2id` in a second, and thousands of `sha256`. Choose that only for long, random passwords: others can be guessed from a stolen hash.":
    "在本节点设置的用户和客户端 ID 密码所用的哈希。启动后每核每秒约验证 30 个 `argon2id`，或数千个 `sha256`。后者只适合长的随机密码：其他密码可从泄露的哈希猜出。",
  "Client id of a built-in user. The node creates the user when it starts or has left a cluster, unless the client id has a password already.":
    "内置用户的客户端 ID。节点启动或离开集群时创建，除非它已有密码。",
  "Password for this client id.": "此客户端 ID 的密码。",
  "Name of a built-in user. The node creates the user when it starts or has left a cluster, unless a user has this name already.":
    "内置用户的名称。节点启动或离开集群时创建，除非已有同名用户。",
  "Password of this user.": "此用户的密码。",
  "Arrangement of the servers: `single`, `rs` for a replica set, `sharded` for routers of a sharded cluster. `unknown` finds out.":
    "部署方式：`single`、副本集 `rs`、分片集群路由 `sharded`。`unknown` 自动识别。",
  "`true`: `auth.mongo.server` is the name of a cluster. Its SRV records name the servers, and its TXT record may set options.":
    "`true`：`auth.mongo.server` 是集群名称，其 SRV 记录列出服务器，TXT 记录可设置选项。",
  "Name of the replica set.": "副本集名称。",
  "Address of the server, or several, separated by commas.": "服务器地址，多个以逗号分隔。",
  "Most connections to each server.": "到每台服务器的最大连接数。",
  "Name of the node's user.": "节点使用的用户名。",
  "Password of the node's user.": "节点所用用户的密码。",
  "Database with the collections.": "集合所在的数据库。",
  "Database with the node's user. Without a line: `admin`.": "节点所用用户所在的数据库。未设置时为 `admin`。",
  "`on` or `true`: the connections use TLS.": "`on` 或 `true`：连接使用 TLS。",
  "Private key of the node's certificate, unless it is in the file of the certificate.":
    "节点证书的私钥；已在证书文件中时无需设置。",
  "Certificates of the authorities that may vouch for the servers, besides those of the system.":
    "系统证书之外，用于验证服务器的 CA 证书。",
  "`true`: the certificates of the servers are checked. Otherwise anybody between the node and the server can read the hashes.":
    "`true`：验证服务器证书。否则中间人可以读取哈希。",
  "`disable`: the certificates may have any name. Otherwise it must be that of the server's address.":
    "`disable`：证书可为任意名称。否则须与服务器地址一致。",
  "`slave_ok`: secondary servers of a replica set are asked first.": "`slave_ok`：优先查询副本集的从节点。",
  "Time for an answer. Without a line: 5 seconds.": "响应时限。未设置时为 5 秒。",
  "Collection with the clients' passwords.": "存放客户端密码的集合。",
  "Field with the password hash, or `password,salt` for two fields.": "存放密码哈希的字段，两个字段时写作 `password,salt`。",
  "Form of the stored passwords, as in `auth.redis.password_hash`.": "密码的存储形式，同 `auth.redis.password_hash`。",
  "Fields that a client's document must have, as in `username=%u, clientid=%c`. A value is a text or a placeholder: `%u` user name, `%c` client id, `%C` common name or `%d` subject of the client's certificate. The three default selectors count only if the file has none of them.":
    "客户端文档须匹配的字段，如 `username=%u, clientid=%c`。值为文本或占位符：`%u` 用户名，`%c` 客户端 ID，`%C` 证书 CN，`%d` 证书主体。三个默认选择器仅在文件中一个都未设置时生效。",
  "Collection with the superusers.": "存放超级用户的集合。",
  "Field that is `true` for a superuser.": "超级用户取值为 `true` 的字段。",
  "Fields that the document must have, as for passwords.": "文档须匹配的字段，写法同密码查询。",
  "Collection with the ACL: lists of topic filters in the fields `publish`, `subscribe` and `pubsub`.":
    "存放权限的集合：字段 `publish`、`subscribe` 和 `pubsub` 是主题过滤器列表。",
  "Fields that a document with ACL rules must have, as for passwords.": "权限文档须匹配的字段，写法同密码查询。",
  "More selectors: the ACL rules of all documents count that fit one of them.": "更多选择器：匹配其中任一个的文档的权限都生效。",
  "Address of the server. Of several, separated by commas, the first that answers is used.":
    "服务器地址。多个以逗号分隔，使用第一个有响应的。",
  "Most connections to the server. Each runs one query at a time.": "到服务器的最大连接数。每个连接同时只处理一个查询。",
  "Account of the node in the database. It needs to read the tables of the queries, and nothing else.":
    "节点的数据库账号。只需要读取所查询的表。",
  "Name of the database.": "数据库名称。",
  "Time limit for an answer. Without a line: 15 seconds.": "响应时限。未设置时为 15 秒。",
  "`on`: the connections are encrypted. A server without TLS is refused.": "`on`：加密连接。拒绝不支持 TLS 的服务器。",
  "Certificates of the authorities that may vouch for the server. Without a file, those of the system count.":
    "用于验证服务器的 CA 证书。未设置时使用系统证书。",
  "Certificate of the node, if the server wants one.": "节点的证书，服务器要求时使用。",
  "`true`: the certificate of the server is checked. Otherwise anybody between the node and the server can pass for the server.":
    "`true`：验证服务器证书。否则中间人可以冒充服务器。",
  "Name that the certificate must have, if it is not that of the server's address. `disable`: any name.":
    "证书须包含的名称（与服务器地址不同时）。`disable`：任意名称。",
  "Query for the column `password` of a client, and perhaps `salt`. A client without a row is unknown. Its names are `'%u'` (user name), `'%c'` (client id), `'%a'` (address), `'%C'` and `'%d'` (common name and subject of its certificate), always with the quotes.":
    "查询客户端的 `password` 列及可选的 `salt` 列。没有结果行表示未知客户端。占位符须带引号：`'%u'`（用户名）、`'%c'`（客户端 ID）、`'%a'`（地址）、`'%C'` 和 `'%d'`（证书 CN 和主体）。",
  "Form of the stored hashes: `plain`, `md5`, `sha`, `sha256`, `sha512` or `bcrypt`, with a salt as in `salt,sha256` or `sha256,salt`, or `pbkdf2,MAC,ROUNDS,BYTES`.":
    "哈希的存储形式：`plain`、`md5`、`sha`、`sha256`、`sha512` 或 `bcrypt`，加盐写作 `salt,sha256` 或 `sha256,salt`；或 `pbkdf2,MAC,ROUNDS,BYTES`。",
  "Query that returns the integer 1 for a superuser, who may do everything.": "对超级用户返回整数 1 的查询。超级用户不受限制。",
  "Query for the ACL of a client: the columns allow, ipaddr, username, clientid, access and topic; two more, qos and retain, may follow. The last row that fits decides. The three default queries count only if the file has none of them.":
    "查询客户端权限：列 allow、ipaddr、username、clientid、access 和 topic，其后可加 qos 和 retain。最后一条匹配的行生效。三条默认查询仅在文件中一条都未设置时生效。",
  "Address of the server, or of a proxy such as PgBouncer. Of several, separated by commas, the first that answers is used.":
    "服务器或 PgBouncer 等代理的地址。多个以逗号分隔，使用第一个有响应的。",
  "Time limit for an answer.": "响应时限。",
  "Query for the password hash of a client, and the salt in a second column. A client without a row is unknown. Its names are `'%u'` (user name), `'%c'` (client id), `'%a'` (address), `'%C'` and `'%d'` (common name and subject of its certificate), always with the quotes.":
    "查询客户端的密码哈希，第二列为盐。没有结果行表示未知客户端。占位符须带引号：`'%u'`（用户名）、`'%c'`（客户端 ID）、`'%a'`（地址）、`'%C'` 和 `'%d'`（证书 CN 和主体）。",
  "Query that returns the boolean `true` for a superuser, who may do everything.":
    "对超级用户返回布尔值 `true` 的查询。超级用户不受限制。",
  "Arrangement of the servers: `single`, `sentinel` for a master that sentinels name, or `cluster`.":
    "部署方式：`single`、由哨兵指定主节点的 `sentinel`，或 `cluster`。",
  "Address of the server, or a list of sentinels or of nodes of the cluster, separated by commas. The first that answers is used.":
    "服务器地址，或以逗号分隔的哨兵或集群节点。使用第一个有响应的。",
  "With `type = sentinel`: the sentinels' name of the master.": "`type = sentinel` 时，主节点在哨兵中的名称。",
  "Number of the database. A cluster has only database 0.": "数据库编号。集群只有数据库 0。",
  "Name of the node's user in Redis 6 or later. Without it the password is that of the default user.":
    "节点在 Redis 6 及以上的用户名。未设置时使用默认用户。",
  "Password of the servers. It is not sent to sentinels.": "服务器密码。不会发给哨兵。",
  "`on`: all connections use TLS, also those to sentinels.": "`on`：所有连接都使用 TLS，包括到哨兵的连接。",
  "Command that returns the password hash of a client, or a list with the hash and its salt. These placeholders may be anywhere in a word: `%u` user name, `%c` client id, `%C` common name and `%d` subject of the client's certificate. The three default commands count only if the file has none of them.":
    "返回客户端密码哈希（或哈希与盐的列表）的命令。占位符可在词中任意位置：`%u` 用户名，`%c` 客户端 ID，`%C` 证书 CN，`%d` 证书主体。三条默认命令仅在文件中一条都未设置时生效。",
  "Form of the stored passwords: `plain`, `md5`, `sha`, `sha256`, `sha512` or `bcrypt`; `salt,` in front or `,salt` behind it if there is one; or `pbkdf2,MAC,ROUNDS,BYTES`.":
    "密码的存储形式：`plain`、`md5`、`sha`、`sha256`、`sha512` 或 `bcrypt`；有盐时前加 `salt,` 或后加 `,salt`；或 `pbkdf2,MAC,ROUNDS,BYTES`。",
  "Command that returns `1` for a superuser. A list, as from `HMGET`, makes none.":
    "对超级用户返回 `1` 的命令。返回列表（如 `HMGET`）不算。",
  "Command that returns the ACL of a client: topic filters, each with 1 (subscribe), 2 (publish) or 3 (both).":
    "返回客户端权限的命令：主题过滤器及 1（订阅）、2（发布）或 3（两者）。",
  "URL of a push gateway to which the node sends its metrics while the plugin `emqx_prometheus` is on. Without this line it sends none.":
    "启用插件 `emqx_prometheus` 时推送指标的 Pushgateway URL。未设置时不推送。",
  "Time between two pushes, in milliseconds.": "推送间隔，单位毫秒。",
  "Time after which the MQTT-SN gateway repeats an unacknowledged message. MQTT clients get it again only after a reconnect.":
    "MQTT-SN 网关重发未确认消息前等待的时间。MQTT 客户端只在重连后才会再次收到。",
  "Address for MQTT-SN: a UDP port, or an address with a port.": "MQTT-SN 的地址：UDP 端口，或地址加端口。",
  "Address for STOMP: a TCP port, or an address with a port.": "STOMP 的地址：TCP 端口，或地址加端口。",
  "Clients that may resume or end an existing session: `any` client with its id, or only those with the same `username`. Other clients are refused.":
    "可以恢复或结束现有会话的客户端：`any` 为任何使用该 ID 的客户端，`username` 仅限用户名相同的客户端。其他客户端会被拒绝。",
  "Limits the bytes for addresses that have not shown that they receive them. Switch it off only in a network without forged addresses, for devices that answer neither REGISTER nor QoS 1.":
    "限制发往尚未证明能够接收的地址的字节数。仅在没有伪造地址的网络中，为既不应答 REGISTER 也不应答 QoS 1 的设备关闭。",
  "Address for STOMP over WebSocket: a TCP port, or an address with a port. Without this line there is no such listener.":
    "STOMP over WebSocket 的地址：TCP 端口，或带端口的地址。没有此行则没有该监听器。",
  "Speaks TLS on this address, with the certificates and TLS settings of `stomp.listener`.":
    "在此地址上使用 TLS，证书和 TLS 设置取自 `stomp.listener`。",
  "Origins of the web pages that may connect, separated by commas. Without this line all may.":
    "允许连接的网页来源，以逗号分隔。没有此行则全部允许。",
  "Speaks TLS on this address.": "在此地址上使用 TLS。",
  "Address of a listener for plain UDP, such as `0.0.0.0:5683`. Without a line there is none.":
    "明文 UDP 监听器的地址，如 `0.0.0.0:5683`。未设置时没有此监听器。",
  "Address of a listener for DTLS, such as `0.0.0.0:5684`. Without a line there is none.":
    "DTLS 监听器的地址，如 `0.0.0.0:5684`。未设置时没有此监听器。",
  "Maximum number of clients of each listener.": "每个监听器的最大客户端数。",
  "Zone of the clients. Without this line the `mqtt.*` settings, the ACL and bans apply to them.":
    "客户端所属的 Zone。未设置时适用 `mqtt.*` 配置、ACL 和黑名单。",
  "Buffers of the kernel for each socket: `recbuf` and `sndbuf`. Other names have no effect.":
    "每个套接字的内核缓冲区：`recbuf` 和 `sndbuf`。其他名称不起作用。",
  "Older name of `lwm2m.dtls.certfile`.": "`lwm2m.dtls.certfile` 的旧名称。",
  "Older name of `lwm2m.dtls.keyfile`.": "`lwm2m.dtls.keyfile` 的旧名称。",
  "File of the private key. Without this line the key is in `certfile`.": "私钥文件。未设置时从 `certfile` 读取私钥。",
  "Cipher suites by their OpenSSL names, separated by commas. Unsupported ones are skipped.":
    "密码套件的 OpenSSL 名称，以逗号分隔。不支持的套件会被跳过。",
  "Cipher suites for pre-shared keys (`psk.file.path`). With this line `PSK-AES128-CCM8` is always offered too.":
    "预共享密钥（`psk.file.path`）的密码套件。设置后始终同时提供 `PSK-AES128-CCM8`。",
  "Interval at which the gateway broadcasts ADVERTISE.": "网关广播 ADVERTISE 的间隔。",
  "Id of the gateway in ADVERTISE and GWINFO, from 0 to 255.": "ADVERTISE 和 GWINFO 中的网关 ID，0 到 255。",
  "User name with which all devices log in. MQTT-SN has none of its own.": "所有设备登录时使用的用户名。MQTT-SN 本身没有用户名。",
  "Password with which all devices log in.": "所有设备登录时使用的密码。",
  "Maximum time until a device has completed its CONNECT.": "设备完成 CONNECT 的最长时间。",
  "Accepts messages with QoS -1, which need no CONNECT.": "接受无需 CONNECT 的 QoS -1 消息。",
  "Topic of a predefined topic id, from 1 to 65534. The id 0 is reserved.":
    "预定义主题 ID（1 到 65534）对应的主题。ID 0 为保留值。",
  "Sends REGISTER for the subscribed topics when a device resumes its session.": "设备恢复会话时，为已订阅的主题发送 REGISTER。",
  "Login of a user that needs no entry among the built-in users or in a back end.": "无需在内置用户或后端中登记的用户的登录名。",
  "Passcode of `stomp.default_user.login`. Without this line there is no such user.":
    "`stomp.default_user.login` 的密码。没有此行则不存在该用户。",
  "Maximum number of headers in a frame.": "一帧中的最大头部数量。",
  "Maximum length of a header, in bytes.": "头部的最大长度（字节）。",
  "Maximum length of a body, in bytes.": "消息体的最大长度（字节）。",
  "QoS of the messages that its clients publish. With 0 a message can be lost although the gateway has confirmed it.":
    "其客户端所发布消息的 QoS。设为 0 时，网关已确认的消息仍可能丢失。",
  "Shortest lifetime that a device may register with.": "设备注册时允许的最短生存期。",
  "Longest lifetime that a device may register with.": "设备注册时允许的最长生存期。",
  "Seconds after its last contact in which a device in queue mode gets commands at once.":
    "队列模式的设备在最后一次通信后的多少秒内可立即收到命令。",
  "Objects that the gateway observes after a registration: `off`, `on` for all, or paths such as `/3/0,/3303/0`.":
    "注册后网关自动观察的对象：`off`、`on`（全部），或 `/3/0,/3303/0` 这样的路径。",
  "Prefix of the five topics of a device; `%e` stands for its endpoint name, `%a` for its IP address. The default precedes only topics without `%e`.":
    "设备五个主题的前缀；`%e` 代表端点名称，`%a` 代表 IP 地址。默认值只加在不含 `%e` 的主题之前。",
  "Topic filter of the commands for a device.": "发往设备的命令的主题过滤器。",
  "Topic of the answers to commands.": "命令应答的主题。",
  "Topic of notifications.": "通知的主题。",
  "Topic of registrations.": "注册消息的主题。",
  "Topic of the updates of a registration.": "注册更新消息的主题。",
  "Updates that are published: those with a list of objects, or all.": "发布哪些更新：带对象列表的，或全部。",
  "Directory of OMA object definitions, which give resources their types. The objects 0 to 7 are built in.":
    "OMA 对象定义的目录，用于确定资源的类型。对象 0 到 7 已内置。",
  "File of pre-shared keys for the listeners with `psk_ciphers`, one `IDENTITY:KEY` per line. The key is its bytes as they are, and hexadecimal after a line `[hex]`.":
    "设有 `psk_ciphers` 的监听器所用的预共享密钥文件，每行一个 `IDENTITY:KEY`。密钥即其原始字节；`[hex]` 行之后为十六进制。",
  "Compares the endpoint name of a device with its PSK identity or the common name of its certificate. `on` refuses a mismatch, and `warn` raises an alarm. `auto` means `on`.":
    "比较设备的端点名称与其 PSK 身份或证书 CN。不一致时，`on` 拒绝，`warn` 触发告警。`auto` 等同于 `on`。",
  "Memory on each node for the stored registrations of the whole cluster. Further registrations end with their gateway. 0 stores none.":
    "每个节点用于存储整个集群注册信息的内存。超出的注册随其网关结束。0 表示不存储。",
  "Takes the user name from the common name (`cn`) or the distinguished name (`dn`) of the client's certificate. A PSK identity stands for both.":
    "用户名取自客户端证书的通用名称（`cn`）或可分辨名称（`dn`）。PSK 身份同时代表两者。",
  "Takes the user name from the common name (`cn`) or the distinguished name (`dn`) of the client's certificate.":
    "用户名取自客户端证书的通用名称（`cn`）或可分辨名称（`dn`）。",
  "Takes the client id from the PSK identity or the certificate, not from `c=`. The values are those of `coap.dtls.peer_cert_as_username`.":
    "客户端 ID 取自 PSK 身份或证书，而非 `c=`。取值同 `coap.dtls.peer_cert_as_username`。",
  "Separator between identity and key.": "身份与密钥之间的分隔符。",
  "Maximum number of retained messages; 0 is no limit. At the limit, messages for new topics are refused.":
    "保留消息数上限；0 表示不限。达到上限后，新主题的消息会被拒绝。",
  "URL to which events are posted, with `http` or `https`.": "接收事件的 URL，使用 `http` 或 `https`。",
  "Older name of `web.hook.url`.": "`web.hook.url` 的旧名称。",
  "Older name of `web.hook.ssl.cacertfile`.": "`web.hook.ssl.cacertfile` 的旧名称。",
  "Older name of `web.hook.body.encoding_of_payload_field`.": "`web.hook.body.encoding_of_payload_field` 的旧名称。",
  "Header of each request. The first `_` of its name stands for `-`. The content type is always `application/json`.":
    "每个请求的请求头。名称中的第一个 `_` 表示 `-`。内容类型始终为 `application/json`。",
  "Form of the field `payload`. Bytes that are not UTF-8 make a dead letter with `text`, and `plain` replaces them.":
    "`payload` 字段的编码。非 UTF-8 字节在 `text` 下产生死信，`plain` 则会替换它们。",
  "Effect of a server that fails, or has not been reached yet. `deny` refuses the login or the operation; `ignore` asks the next source. A message is published in both cases.":
    "服务器出错或尚未连上时的处理方式。`deny` 拒绝登录或操作；`ignore` 询问下一个来源。两种情况下消息都会发布。",
  "Time limit for one call.": "单次调用的时限。",
  "Longest wait between two attempts to load a server that cannot be reached; the first waits are shorter. With `false`, only `emqx_ctl exhook server enable` tries again.":
    "两次尝试加载不可达服务器之间的最长等待时间，最初的等待较短。`false` 时只有 `emqx_ctl exhook server enable` 会重试。",
  "Above 0 the servers are asked before users and back ends, below 0 after them and after `acl_file`. At 0 the order of `data/loaded_plugins` counts.":
    "大于 0 时先于用户和认证系统询问这些服务器，小于 0 时排在它们和 `acl_file` 之后。为 0 时按 `data/loaded_plugins` 的顺序。",
  "Connections to each server; without a line, one for each processor core. The calls about one client use one connection.":
    "到每台服务器的连接数，未设置时每个处理器核心一个。同一客户端的调用使用同一连接。",
  "Address of a server; `https` for TLS. Servers are asked in the order of their names. If the file names none, the server `default` has the default address.":
    "服务器地址；TLS 使用 `https`。按名称顺序询问各服务器。如果文件中未指定任何服务器，则服务器 `default` 使用默认地址。",
  "Certificates of the authorities that may vouch for the server, for `ssl.verify`. Without a file, those of the system count.":
    "用于 `ssl.verify` 的受信任 CA 证书。未设置时使用系统的 CA。",
  "`true`: the certificate of the server is checked. EMQ X 4.4 never checks it.":
    "`true`：校验服务器的证书。EMQ X 4.4 从不校验。",
  "TCP keep-alive on the connections to the server.": "在到服务器的连接上启用 TCP 保活。",
  "Sends small requests at once (`TCP_NODELAY`).": "立即发送小请求（`TCP_NODELAY`）。",
  "Receive buffer of a connection in the kernel.": "连接在内核中的接收缓冲区。",
  "Send buffer of a connection in the kernel.": "连接在内核中的发送缓冲区。",
  "Lists the buffers of each running node, with backlog, delay and last error.":
    "列出各运行节点的缓冲区及其积压、延迟和最近错误。",
  "Returns a buffer on each running node that has it.": "返回某个缓冲区在各运行节点上的状态。",
  "Deletes the buffer of a removed action, bridge or web hook. Records and dead letters need yes=true.":
    "删除已移除的动作、桥接或 WebHook 的缓冲区。有记录或死信时需要 yes=true。",
  "Lists the refused records of a buffer, the newest of each node first.": "列出缓冲区中被拒绝的记录，各节点最新的在前。",
  "Sends all refused records of a buffer again.": "重发缓冲区中所有被拒绝的记录。",
  "Turns the oldest waiting record of a buffer into a dead letter.": "将缓冲区中等待最久的记录转为死信。",
  "Turns the oldest waiting record of a rule into a dead letter.": "将规则中等待最久的记录转为死信。",
  "Turns the oldest waiting event into a dead letter.": "将等待最久的事件转为死信。",
  "Turns the oldest waiting message into a dead letter.": "将等待最久的消息转为死信。",
  "Deletes all refused records of a buffer. It needs yes=true.": "删除缓冲区中所有被拒绝的记录。需要 yes=true。",
  "Lists the hook servers of this node with their hooks, calls and errors.": "列出本节点的钩子服务器及其钩子、调用次数和错误。",
  "Enables a hook server on this node, and tries to load it.": "在本节点启用钩子服务器，并尝试加载。",
  "Disables a hook server on this node, until the plugin is loaded again.": "在本节点停用钩子服务器，直到插件再次加载。",
  "Certificates of the authorities that may vouch for the web server. Without a file, those of the system count.":
    "用于校验 Web 服务器的 CA 证书。未设置时使用系统的 CA。",
  "Certificate of the node, if the web server wants one.": "Web 服务器要求时，节点出示的证书。",
  "`true`: the certificate of the web server is checked.": "`true`：校验 Web 服务器的证书。",
  "Most connections to the web server. The events of one client keep their order.":
    "到 Web 服务器的最大连接数。同一客户端的事件按顺序发送。",
  "Sends the requests of further clients on a connection before the answer has come.":
    "在收到应答之前，就在同一连接上发送其他客户端的请求。",
  "Place of the waiting events with `best_effort`. With `disk` they outlive a crash of the node.":
    "`best_effort` 时等待发送的事件的存放位置。使用 `disk` 时，节点崩溃后仍然保留。",
  "Time for the web server to answer. A request without an answer is repeated.":
    "等待 Web 服务器响应的时间。未得到响应的请求将被重发。",
  "Age at which a waiting event is given up.": "等待中的事件超过此时长后将被放弃。",
  "Size of the buffer. Without a line it is a quarter of the smallest disk, or 256MB in memory.":
    "缓冲区的大小。未设置时为最小磁盘的四分之一，内存中为 256MB。",
  'Posts a CONNECT, before its authentication: `{"action": "on_client_connect"}`.':
    '上报事件：认证之前的 CONNECT。`{"action": "on_client_connect"}`。',
  'Posts the answer to a CONNECT, also a refusal: `{"action": "on_client_connack"}`.':
    '上报事件：对 CONNECT 的应答（包括拒绝）。`{"action": "on_client_connack"}`。',
  'Posts a client that was accepted: `{"action": "on_client_connected"}`.':
    '上报事件：被接受的客户端。`{"action": "on_client_connected"}`。',
  'Posts the end of a connection: `{"action": "on_client_disconnected"}`.':
    '上报事件：连接的结束。`{"action": "on_client_disconnected"}`。',
  'Posts each allowed filter of a SUBSCRIBE: `{"action": "on_client_subscribe", "topic": "a/#"}`. The topic is optional.':
    '上报事件：SUBSCRIBE 中每个被允许的过滤器。`{"action": "on_client_subscribe", "topic": "a/#"}`。主题可省略。',
  'Posts each filter of an UNSUBSCRIBE: `{"action": "on_client_unsubscribe", "topic": "a/#"}`. The topic is optional.':
    '上报事件：UNSUBSCRIBE 中的每个过滤器。`{"action": "on_client_unsubscribe", "topic": "a/#"}`。主题可省略。',
  'Posts a new or changed subscription: `{"action": "on_session_subscribed", "topic": "a/#"}`. The topic is optional.':
    '上报事件：新建或变更的订阅。`{"action": "on_session_subscribed", "topic": "a/#"}`。主题可省略。',
  'Posts the end of a subscription: `{"action": "on_session_unsubscribed", "topic": "a/#"}`. The topic is optional.':
    '上报事件：订阅的结束。`{"action": "on_session_unsubscribed", "topic": "a/#"}`。主题可省略。',
  'Posts the end of a session: `{"action": "on_session_terminated"}`.':
    '上报事件：会话的结束。`{"action": "on_session_terminated"}`。',
  'Posts a published message: `{"action": "on_message_publish", "topic": "a/#"}`. The topic is optional.':
    '上报事件：发布的消息。`{"action": "on_message_publish", "topic": "a/#"}`。主题可省略。',
  'Posts a message that was sent to a subscriber: `{"action": "on_message_delivered", "topic": "a/#"}`. The topic is optional.':
    '上报事件：已发送给订阅者的消息。`{"action": "on_message_delivered", "topic": "a/#"}`。主题可省略。',
  'Posts a message that a subscriber has acknowledged: `{"action": "on_message_acked", "topic": "a/#"}`. The topic is optional.':
    '上报事件：订阅者已确认的消息。`{"action": "on_message_acked", "topic": "a/#"}`。主题可省略。',
  "Returns the backlog and the last error of the web hook on each running node.":
    "返回每个运行中节点上 Web 钩子的积压和最近的错误。",
  "Lists the dead letters of the buffer web_hook, with their whole bodies.": "列出缓冲区 web_hook 的死信及其完整正文。",
  "The other broker, as `HOST` or `HOST:PORT`. The port is 1883 without one. The name of a node is refused.":
    "对端服务器，格式为 `HOST` 或 `HOST:PORT`。默认端口为 1883。不接受节点名称。",
  "MQTT 3.1, 3.1.1 or 5.0. Only 5.0 carries properties, and reports a refused message.":
    "MQTT 3.1、3.1.1 或 5.0。只有 5.0 会携带属性并报告被拒绝的消息。",
  "For a broker that returns the messages of this bridge only some time after it has acknowledged them. The bridge then drops one equal message within 15 to 30 s, whoever has sent it. It has no effect with `mqttv5` or `bridge_mode`.":
    "用于在确认之后过一段时间才把本桥接的消息发回的服务器。此时桥接会丢弃 15 到 30 秒内收到的一条相同消息，无论由谁发送。使用 `mqttv5` 或 `bridge_mode` 时无效。",
  "Tells the other broker that this client is a bridge, so that it keeps retain flags and returns no message. Mosquitto and FlockMQ know this mode; some brokers refuse the connection.":
    "告知对端此客户端是桥接，使其保留 retain 标志且不回传消息。Mosquitto 和 FlockMQ 支持此模式；部分服务器会拒绝连接。",
  "`manual` waits for `emqx_ctl bridges start`.": "`manual` 表示等待 `emqx_ctl bridges start`。",
  "Client id at the other broker. `${node}` is the name of the node. Without a line it follows from the id of the cluster.":
    "在对端使用的客户端 ID。`${node}` 表示节点名称。未设置时由集群的 ID 得出。",
  "With `false` the other broker keeps the messages of the subscriptions while the bridge is away.":
    "为 `false` 时，对端在桥接离线期间保留订阅的消息。",
  "User name at the other broker.": "在对端使用的用户名。",
  "Its password.": "其密码。",
  "Filters of the messages that go to the other broker, separated by commas. With `best_effort` each node sends each message, unless the filter begins with `$share/GROUP/`.":
    "发往对端的消息的过滤器，以逗号分隔。`best_effort` 时每个节点都会发送每条消息，除非过滤器以 `$share/GROUP/` 开头。",
  "Prefix of their topics at the other broker. `${node}` is the name of the node.":
    "这些消息在对端的主题前缀。`${node}` 表示节点名称。",
  "Filter of messages that come from the other broker.": "来自对端的消息的过滤器。",
  "Prefix of their topics here.": "这些消息在本端的主题前缀。",
  "Connects with TLS 1.2 or 1.3.": "使用 TLS 1.2 或 1.3 连接。",
  "Certificates of the authorities that may vouch for the other broker. Without a file, those of the system count.":
    "可为对端担保的 CA 证书。未设置文件时使用系统的 CA。",
  "Certificate of the node, if the other broker wants one.": "对端要求时，本节点出示的证书。",
  "`true`: the certificate of the other broker is checked.": "`true`：校验对端的证书。",
  "Name that the certificate must have, if it is not the one in the address. `disable`: any name.":
    "证书必须具有的名称（若与地址中的不同）。`disable`：任意名称。",
  "Further addresses, separated by commas. The bridge tries them in turn when a connection fails.":
    "其他地址，以逗号分隔。连接失败时桥接依次尝试这些地址。",
  "`on`: the bridge stays with any address that works. `off`: it returns to `address` as soon as that port is open again.":
    "`on`：桥接保持使用任一可用的地址。`off`：`address` 的端口恢复后立即切回。",
  "With `one`, an elected node holds the connection for the whole cluster. Each node needs the same settings. `auto` is `one` for a bridge with `at_least_once` that subscribes or has a client id, unless that id or its state topic has `${node}`.":
    "为 `one` 时，由选出的一个节点为整个集群保持连接。每个节点都需要相同的设置。对于使用 `at_least_once` 且有订阅或客户端 ID 的桥接，`auto` 即 `one`，除非该 ID 或其状态主题含有 `${node}`。",
  "With `connections = one`: a new node connects only after it has joined a cluster, or after `emqx_ctl bridges start`. So it cannot take the session of the cluster that it is about to join.":
    "配合 `connections = one`：新节点仅在加入集群或执行 `emqx_ctl bridges start` 之后才连接，因此不会抢占其即将加入的集群的会话。",
  "Connects without `bridge_mode` if the other broker refuses that mode.": "对端拒绝 `bridge_mode` 时，改为不使用该模式连接。",
  "Time for which the other broker keeps the session, with `mqttv5` and `clean_start = false`. Without a line there is no limit.":
    "使用 `mqttv5` 且 `clean_start = false` 时，对端保留会话的时间。未设置时不限。",
  "Filter of bridged messages, without the prefixes. If it is empty, each prefix is a whole topic. Of several entries that match a message, the one with the lowest number gives the prefixes.":
    "被桥接消息的过滤器，不含前缀。为空时，每个前缀即为完整主题。多个条目匹配同一消息时，采用编号最小者的前缀。",
  "`out`: to the other broker. `in`: from it.": "`out`：发往对端。`in`：来自对端。",
  "Highest QoS of these messages, in both directions.": "这些消息在两个方向上的最高 QoS。",
  "Beginning of their topics here. It is removed from outgoing messages, and added to incoming ones.":
    "这些消息在本端的主题开头。发出时去掉，收到时加上。",
  "Beginning of their topics at the other broker. It is added to outgoing messages, and removed from incoming ones.":
    "这些消息在对端的主题开头。发出时加上，收到时去掉。",
  "After each connect the bridge sends the retained messages of its outgoing topics, and asks for those of its incoming topics.":
    "每次连接后，桥接发送其出站主题的保留消息，并请求其入站主题的保留消息。",
  "`off` clears the retain flag of all outgoing messages, for a broker without retained messages.":
    "`off` 清除所有出站消息的 retain 标志，用于不支持保留消息的服务器。",
  "Largest packet that the bridge sends. A larger message becomes a dead letter.": "桥接发送的最大报文。更大的消息会成为死信。",
  "Topic of a retained message with the state of the connection: `1` or `0`.": "表示连接状态（`1` 或 `0`）的保留消息的主题。",
  "Publishes that state at the other broker too, where `0` is the will of the bridge.":
    "同时在对端发布该状态，其中 `0` 是桥接的遗嘱。",
  "`off`: with `verify` the certificate needs a trusted authority, but may have any name.":
    "`off`：启用 `verify` 时，证书须由可信 CA 签发，但名称不限。",
  "Oldest version of TLS that the bridge accepts.": "桥接接受的最低 TLS 版本。",
  "Protocol name that the bridge offers in the TLS handshake (ALPN).": "桥接在 TLS 握手中提供的协议名称（ALPN）。",
  "Identity for TLS with a pre-shared key instead of certificates. It needs `ssl = on`.":
    "以预共享密钥代替证书进行 TLS 时的身份。需要 `ssl = on`。",
  "That key, in hexadecimal digits.": "该密钥，以十六进制数字表示。",
  "Outgoing messages that are queued while the other broker is away: `all`, those with QoS 1 and 2, or `none`.":
    "对端不可用期间进入队列的出站消息：`all`（全部）、QoS 1 和 2 的消息，或 `none`（不排队）。",
  "Answers each message to `$CONTROL/…` with an error for `mosquitto_ctrl`, and delivers it to nobody. Without this line it is on if `acl_file` is the `imported_acl.conf` of an import.":
    "对发往 `$CONTROL/…` 的每条消息返回 `mosquitto_ctrl` 可识别的错误，且不投递给任何人。未设置时，若 `acl_file` 是导入生成的 `imported_acl.conf` 则开启。",
  "Interval at which totals of the whole cluster are published as retained messages under `$SYS/broker/`, where many monitoring tools read them; 0 is off.":
    "在 `$SYS/broker/` 下以保留消息发布整个集群汇总值的间隔，许多监控工具读取这些主题；0 表示关闭。",
  "Keep-alive of the connection.": "连接的保活时间。",
  "Longest pause between attempts to connect. It is at most 5s unless the other broker refuses the login.":
    "两次连接尝试之间的最长间隔。除非对端拒绝登录，否则最多为 5s。",
  "Time limit for an answer. After it the bridge connects again, and repeats the unacknowledged messages.":
    "等待应答的时限。超时后桥接重新连接，并重发未确认的消息。",
  "Most messages without an acknowledgement; 0 stands for 32. A distant broker needs more for the same rate.":
    "未确认消息的最大数量；0 表示 32。对端越远，达到同样速率所需的值越大。",
  "Directory of a queue with `best_effort`. Without a line it is below `data/buffers`. With `none` it is in memory, and a crash empties it.":
    "`best_effort` 队列的目录。未设置时位于 `data/buffers` 之下。设为 `none` 时队列在内存中，崩溃后清空。",
  "Size of the queue. Without a line it is a quarter of the smallest disk. In memory it is at most 256MB.":
    "队列的大小。未设置时为最小磁盘的四分之一。内存中最多为 256MB。",
  "Lists the bridges of all running nodes, with their backlogs and errors.": "列出所有运行中节点的桥接及其积压和错误。",
  "Lists the bridges of a node.": "列出一个节点的桥接。",
  "Returns one bridge of a node.": "返回节点的一个桥接。",
  "Starts a bridge. If it cannot connect, the answer says why, and it keeps trying.":
    "启动桥接。若无法连接，应答会说明原因，桥接会继续尝试。",
  "Disconnects a bridge. It still queues messages.": "断开桥接。消息仍会进入队列。",
  "Forwards one more filter, until the plugin is reloaded.": "增加一个转发的过滤器，直到插件重新加载。",
  "Ends the forwarding of a filter.": "停止转发一个过滤器。",
  "Subscribes at the other broker, until the plugin is reloaded.": "在对端订阅，直到插件重新加载。",
  "Unsubscribes at the other broker.": "在对端取消订阅。",
  "Lists the dead letters of the buffer bridge:NAME on one node.": "列出一个节点上缓冲区 bridge:NAME 的死信。",
  "Queues the refused messages again.": "将被拒绝的消息重新放入队列。",
  "Deletes the refused messages. It needs yes=true.": "删除被拒绝的消息。需要 yes=true。",
  "bridges use TLS 1.2 and 1.3 with certificates and their safe cipher suites":
    "桥接使用基于证书的 TLS 1.2 和 1.3 及其安全的加密套件",
  "only bridges by Erlang RPC have batches": "只有通过 Erlang RPC 的桥接才有批次",
  "the size of the files follows from that of the queue": "文件大小由队列大小决定",
  "Posts the refused events again.": "重新发送被拒绝的事件。",
  "Deletes the refused events. It needs yes=true.": "删除被拒绝的事件。需要 yes=true。",
  "Largest payload that is retained; 0 is no limit.": "可保留的最大载荷；0 表示不限。",
  "Lifetime of a retained message that has no expiry interval of its own; 0 is forever.":
    "自身没有过期时间的保留消息的有效期；0 表示永久。",
  "Does not deliver the empty message that clears a retained message.": "不投递用于清除保留消息的空消息。",
  "Items of a list if the request has no `_limit`. A request gets up to 10,000 items, or this number if it is larger.":
    "请求没有 `_limit` 时列表的条数。每次请求最多 10,000 条，此值更大时以此值为准。",
  "File with applications, a line `id:secret` for each. They are created at each start, with these secrets.":
    "应用文件，每行一个 `id:secret`。每次启动时按这些密钥创建。",
  "Id of the default application, which can log in to the HTTP API until it is removed.":
    "默认应用的 ID；该应用在被删除前可登录 HTTP API。",
  "Secret of that application. Without this line it does not exist. `public` counts only for requests from this host.":
    "默认应用的密钥。没有此行则该应用不存在。`public` 只对本机请求有效。",
  "Secret of new applications that name none. Without it they get a random one.":
    "新应用未指定密钥时使用的密钥。未设置时随机生成。",
  "Address of the HTTP API. Without it the API is only on the Unix socket in the data directory.":
    "HTTP API 的地址。未设置时 API 只在数据目录的 Unix 套接字上提供。",
  "Maximum number of connections.": "最大连接数。",
  "Time for which a client may take no data. The dashboard has the same limit.":
    "客户端不读取数据的最长时间。Dashboard 使用相同的限制。",
  "Listens on IPv6 too, if the address is only a port.": "地址只有端口时，同时监听 IPv6。",
  "Address of the HTTP API over TLS.": "HTTP API 的 TLS 地址。",
  "Maximum number of connections over TLS.": "TLS 的最大连接数。",
  "Time for which a client may take no data, over TLS. The dashboard has the same limit.":
    "TLS 客户端不读取数据的最长时间。Dashboard 使用相同的限制。",
  "File of the private key.": "私钥文件。",
  "File of the certificate and its chain.": "证书及证书链文件。",
  "File of the authorities for client certificates.": "用于验证客户端证书的 CA 文件。",
  "`verify_peer` requests a certificate from clients and checks it.": "`verify_peer` 请求并验证客户端证书。",
  "Refuses clients without a certificate.": "拒绝没有证书的客户端。",
  "Versions of TLS: `tlsv1.3`, `tlsv1.2`. Without it both.": "TLS 版本：`tlsv1.3`、`tlsv1.2`。未设置时两者都启用。",
  "User who can log in while no user has this name.": "没有同名用户时可登录的默认用户。",
  "Password of that user. Without this line the cluster makes one, which `flockmq admins password` shows. `public` counts only for requests from this host.":
    "该用户的密码。没有此行则由集群生成，可用 `flockmq admins password` 查看。`public` 只对本机请求有效。",
  "Address of the dashboard, with the HTTP API for its users.": "Dashboard 及其用户的 HTTP API 的地址。",
  "Address of the dashboard over TLS.": "Dashboard 的 TLS 地址。",
  "Lists all paths.": "列出所有路径。",
  "Returns the OpenAPI document of these paths.": "返回这些路径的 OpenAPI 文档。",
  "Returns whether the node runs, as text: 200 once its listeners are open and it can acknowledge messages, otherwise 503.":
    "以文本返回节点是否运行：监听器开启且能确认消息时为 200，否则为 503。",
  "Lists version and uptime of all running nodes.": "列出所有运行中节点的版本和运行时长。",
  "Returns version and uptime of one node.": "返回指定节点的版本和运行时长。",
  "Lists load, memory and connections of all members. Stopped members have only a name.":
    "列出所有成员的负载、内存和连接数。已停止的成员只有名称。",
  "Returns load, memory and connections of one node.": "返回指定节点的负载、内存和连接数。",
  "Lists the gauges of all running nodes.": "列出所有运行中节点的状态统计。",
  "Returns the gauges of one node.": "返回指定节点的状态统计。",
  "Lists the counters of all running nodes.": "列出所有运行中节点的计数器。",
  "Returns the counters of one node.": "返回指定节点的计数器。",
  "Returns the resources that the node's process uses.": "返回节点进程占用的资源。",
  "Tells a load balancer whether the node should get new clients: 200 or 503, and its problems as text. With `?ignore=cluster` a node that only waits for other members is ready.":
    "告知负载均衡器节点是否应接收新客户端：200 或 503，并以文本列出问题。带 `?ignore=cluster` 时，仅在等待其他成员的节点视为就绪。",
  "Returns all metrics of this node as text for Prometheus.": "以 Prometheus 文本返回本节点的所有指标。",
  "Returns the metrics of this node: `type=prometheus` as that text, `type=json` (default) as JSON.":
    "返回本节点的指标：`type=prometheus` 为文本，`type=json`（默认）为 JSON。",
  "Returns the load of all running nodes in the last hour, in steps of 10 s. `since` (milliseconds since 1970) leaves out older steps.":
    "返回所有运行中节点最近一小时的负载，每 10 秒一个点。`since`（毫秒时间戳）排除更早的点。",
  "Returns the same for one node.": "同上，针对指定节点。",
  "Returns the load of all nodes or of one `node`, also if it is down or removed. `span` is the time in seconds: an hour by default, at most 7 days.":
    "返回所有节点或某个 `node` 的负载，包括已宕机或已移除的节点。`span` 为时长（秒）：默认 1 小时，最多 7 天。",
  "Returns the last known step of each node that was a member in the last 7 days.": "返回最近 7 天内每个成员最后已知的负载。",
  "Counts the dropped and refused messages of all running nodes by reason, with the clients that had most.":
    "按原因统计所有运行中节点丢弃和拒绝的消息，并列出最多的客户端。",
  "Lists the sources of authentication and ACL of all running nodes in their order, with state, answers and latency.":
    "按顺序列出所有运行中节点的认证和 ACL 数据源，及其状态、结果和延迟。",
  "Returns the meaning of each metric, by its name.": "按名称返回每个指标的含义。",
  "Lists the clients of the cluster. Filters: clientid, username, conn_state, ip_address, proto_name, proto_ver, clean_start, zone; parts of names (_like_clientid, _like_username); ranges (_gte_… and _lte_… with created_at, connected_at, disconnected_at, mqueue_len, mqueue_bytes, mqueue_dropped). _sort names a field to sort by, and _order is asc or desc. _brief=true leaves only the columns of `clients list`.":
    "列出集群的客户端。过滤：clientid、username、conn_state、ip_address、proto_name、proto_ver、clean_start、zone；模糊匹配（_like_clientid、_like_username）；范围（_gte_… 和 _lte_… 加 created_at、connected_at、disconnected_at、mqueue_len、mqueue_bytes、mqueue_dropped）。_sort 指定排序字段，_order 为 asc 或 desc。_brief=true 只保留 `clients list` 的各列。",
  "Finds a client on any node.": "在所有节点上查找客户端。",
  "Lists the clients of one user name.": "列出某用户名的客户端。",
  "Lists the clients of one node, with the same filters.": "列出指定节点的客户端，过滤条件相同。",
  "Finds a client on one node.": "在指定节点上查找客户端。",
  "Lists the clients of one user name on one node.": "列出指定节点上某用户名的客户端。",
  "Disconnects a client and deletes its session, on any node.": "断开任一节点上的客户端并删除其会话。",
  "Disconnects a client and deletes its session, on one node.": "断开指定节点上的客户端并删除其会话。",
  "Lists the latest connects, disconnects and refusals of a client id on all nodes, the latest first.":
    "列出某客户端 ID 在所有节点上最近的连接、断开和拒绝，最新的在前。",
  "Shows how many sessions each running node has on disk, the state of its replica, and whether clients wait for the disk.":
    "显示各运行节点磁盘上的会话数、副本状态，以及是否有客户端在等待磁盘。",
  "Has all nodes replicate all their persistent sessions until they restart, whatever their settings say. Repeat it to see the progress.":
    "让所有节点在重启前复制全部持久会话，不论配置如何。重复调用可查看进度。",
  "Begins to divide the replicated sessions into twelve groups. It needs all members, and cannot be undone. `durable_sessions` shows the progress.":
    "开始将复制会话划分为十二个组。需要所有成员在线，且不可撤销。`durable_sessions` 显示进度。",
  "Lets a new node begin the replicated sessions of a new cluster although some of its seeds are silent.":
    "让新节点在部分种子节点无响应时，仍为新集群启动会话复制。",
  "Limits the bytes and messages that a connected client may send. Fields: conn_bytes_in (100KB,10s), conn_messages_in (100,10s).":
    "限制在线客户端可发送的字节数和消息数。字段：conn_bytes_in (100KB,10s)、conn_messages_in (100,10s)。",
  "Gives a client the rate limits of its listener again.": "恢复客户端所在监听器的速率限制。",
  "Limits the messages of a connected client that the node passes on. Fields: conn_messages_routing (100,1s).":
    "限制节点为在线客户端转发的消息数。字段：conn_messages_routing (100,1s)。",
  "Gives a client the quota of its listener again.": "恢复客户端所在监听器的配额。",
  "Changes the keep-alive of a connected client. Fields: interval (seconds; 0 is no limit).":
    "修改在线客户端的保活时间。字段：interval（秒；0 表示不限）。",
  "Lists the subscriptions of the cluster. Filters: clientid, topic, share (name of a group), qos, _match_topic (a topic that the filter matches, or a filter that matches its text).":
    "列出集群的订阅。过滤：clientid、topic、share（组名）、qos、_match_topic（过滤器能匹配的主题，或能匹配其文本的过滤器）。",
  "Lists the subscriptions of one client.": "列出某客户端的订阅。",
  "Lists the subscriptions of one node, with the same filters.": "列出指定节点的订阅，过滤条件相同。",
  "Lists the subscriptions of one client on one node.": "列出指定节点上某客户端的订阅。",
  "Subscribes a client. Fields: clientid, topic or topics (separated by commas), qos.":
    "为客户端订阅。字段：clientid、topic 或 topics (以逗号分隔)、qos。",
  "Unsubscribes a client. Fields: clientid, topic or topics.": "为客户端取消订阅。字段：clientid、topic 或 topics。",
  "Subscribes the clients of a list.": "批量订阅。",
  "Unsubscribes the clients of a list.": "批量取消订阅。",
  "Lists the topic filters and the nodes that have subscribers for them.": "列出主题过滤器及有其订阅者的节点。",
  "Lists the nodes that have subscribers for one topic filter.": "列出有某主题过滤器订阅者的节点。",
  "Returns the size and the limits of a client's queue, and the age of its oldest message.":
    "返回客户端队列的大小、上限以及最早消息的等待时长。",
  "Lists the queued messages of a client, and consumes none. `position` is that of the previous page.":
    "列出客户端排队中的消息，不会消费它们。`position` 取自上一页。",
  "Lists the messages that a client has not acknowledged.": "列出客户端尚未确认的消息。",
  "Streams the in-flight and queued messages of a client as JSON Lines.": "以 JSON Lines 流式返回客户端传输中和排队中的消息。",
  "Returns the size of the backlog of a shared group, such as `$share/workers/jobs`.":
    "返回共享组（如 `$share/workers/jobs`）积压消息的大小。",
  "Lists the backlog of a shared group.": "列出共享组的积压消息。",
  "Streams the backlog of a shared group as JSON Lines.": "以 JSON Lines 流式返回共享组的积压消息。",
  "Lists the queued messages of a client. Parameters: position, limit, payload, max_payload_bytes.":
    "列出客户端排队中的消息。参数：position、limit、payload、max_payload_bytes。",
  "Lists the messages that a client has not acknowledged, with the same parameters.": "列出客户端尚未确认的消息，参数相同。",
  "Lists the backlog of a shared group in the same way. EMQX 5 lacks this route.":
    "以相同方式列出共享组的积压消息。EMQX 5 没有此路径。",
  "Lists the shared subscriptions of the cluster with their members, at most 1,000 on each node.":
    "列出集群的共享组及其成员，每个节点最多 1,000 个。",
  "Publishes a message. Fields: topic or topics (separated by commas), payload, encoding (plain, base64), qos, retain, clientid, properties, user_properties, return (asks for message ids).":
    "发布消息。字段：topic 或 topics (以逗号分隔)、payload、encoding (plain、base64)、qos、retain、clientid、properties、user_properties、return (返回消息 ID)。",
  "Publishes a request, and returns the answer of the device. The status is 404 without a subscriber, 504 without an answer, and 429 at the limit. Fields: topic, payload, encoding, qos, reply_topic, match, timeout, properties.":
    "发布一条请求并返回设备的应答。没有订阅者时状态为 404，没有应答时为 504，达到上限时为 429。字段：topic、payload、encoding、qos、reply_topic、match、timeout、properties。",
  "Lists the devices and when they were last seen, with broker.last_seen. Filters: online, offline (for at least an age such as 1h), cert_ends (within an age), _like_clientid; never lists the built-in users without a record.":
    "列出设备及其最后在线时间，需要 broker.last_seen。过滤条件：online、offline（离线至少多久，例如 1h）、cert_ends（多久之内到期）、_like_clientid；never 列出没有记录的内置用户。",
  "Returns the record of one device.": "返回一台设备的记录。",
  "Begins to run a rule on the stored messages of a stream. Fields: stream, from, until.":
    "开始对流中已存储的消息运行一条规则。字段：stream、from、until。",
  "Returns the last replay of a rule, and its progress.": "返回一条规则最近一次的重放及其进度。",
  "Ends the replay of a rule. The records in its buffers are still sent.": "结束一条规则的重放。其缓冲区中的记录仍会发送。",
  "Keeps a record of each client id under `$SYS/devices/`, for this time after it has left, such as `30d`.":
    "在 `$SYS/devices/` 下为每个客户端 ID 保留一条记录，客户端离开后保留这么长时间，例如 `30d`。",
  "The user names of the bridges whose word on the publisher and time of a message counts, separated by commas. `hall-*` stands for all names with that beginning. Such a bridge has its user name as its client id, and no other login may take that id.":
    "可信桥接的用户名，以逗号分隔：它们所声明的消息发布者和时间会被采信。`hall-*` 表示所有以此开头的名字。这类桥接以用户名作为客户端 ID，其他登录不能占用该 ID。",
  "Adds the publisher and the time to each outgoing message, for a FlockMQ that has this bridge in `mqtt.sites`. It needs MQTT 5.0.":
    "为每条发出的消息附上发布者和时间，供在 `mqtt.sites` 中列有此桥接的 FlockMQ 使用。需要 MQTT 5.0。",
  "Publishes the messages of a list.": "批量发布消息。",
  "Lists the listeners of all running nodes.": "列出所有运行中节点的监听器。",
  "Lists the listeners of one node.": "列出指定节点的监听器。",
  "Restarts a listener on all running nodes.": "在所有运行中节点上重启监听器。",
  "Opens a stopped listener.": "开启已停止的监听器。",
  "Closes a listener. Its clients stay connected.": "关闭监听器。客户端保持连接。",
  "Reloads the certificates of a listener and reopens it. Its clients stay connected.":
    "重新加载监听器的证书并重新开启。客户端保持连接。",
  "Reloads the certificates of the listeners on all nodes. Clients stay connected.":
    "在所有节点上重新加载监听器证书。客户端保持连接。",
  "Reloads the certificates of the listeners on one node. Clients stay connected.":
    "在指定节点上重新加载监听器证书。客户端保持连接。",
  "Lists the certificates in use on this node, with their ends.": "列出本节点使用的证书及到期时间。",
  "Lists the certificates in use on one node.": "列出指定节点使用的证书。",
  "Lists one level of the retained topics that begin with `prefix`, with counts and values.":
    "列出以 `prefix` 开头的保留主题的一个层级，含数量和值。",
  "Deletes a branch of retained messages. Fields: topic (such as `plant/#`), dry_run, cursor.":
    "删除保留消息的一个分支。字段：topic（例如 `plant/#`）、dry_run、cursor。",
  "Lists the topic filters whose live traffic is watched.": "列出正在观察实时流量的主题过滤器。",
  "Starts to watch live traffic. The watch ends 10 seconds after its last read. Field: topic (a filter).":
    "开始观察实时流量。最后一次读取 10 秒后观察结束。字段：topic（过滤器）。",
  "Returns the rates and the latest messages since the last read. `focus` names a topic to keep in more detail.":
    "返回上次读取以来的速率和最新消息。`focus` 指定需要更详细记录的主题。",
  "Ends a watch.": "结束一次观察。",
  "Returns the number of retained messages.": "返回保留消息的数量。",
  "Lists the topics of the retained messages. `_match_topic` is a filter that they match.":
    "列出保留消息的主题。`_match_topic` 是须匹配的过滤器。",
  "Returns a retained message, with its payload as base64.": "返回一条保留消息，载荷为 base64。",
  "Deletes all retained messages.": "删除所有保留消息。",
  "Deletes the retained messages that match a topic filter.": "删除匹配主题过滤器的保留消息。",
  "Lists the delayed messages of all running nodes, on each node the next one first.":
    "列出所有运行中节点的延迟消息，各节点最先到期的在前。",
  "Deletes a delayed message before it is published.": "删除尚未发布的延迟消息。",
  "Lists the bans.": "列出封禁。",
  "Bans a client id, user name or address and ends its sessions. Fields: as (clientid, username, peerhost), who, until, by, reason.":
    "封禁客户端 ID、用户名或地址，并结束其会话。字段：as (clientid、username、peerhost)、who、until、by、reason。",
  "Removes a ban.": "解除封禁。",
  "Lists the client ids that have a password. Filters: clientid, _like_clientid.":
    "列出设有密码的客户端 ID。过滤：clientid、_like_clientid。",
  "Returns one client id that has a password.": "返回一个设有密码的客户端 ID。",
  "Adds a password for a client id. Fields: clientid, password, or password_hash as exported by EMQ X 4.4; or a list of them.":
    "为客户端 ID 添加密码。字段：clientid、password 或 EMQ X 4.4 导出的 password_hash；也可以是列表。",
  "Changes the password of a client id. Fields: password.": "修改客户端 ID 的密码。字段：password。",
  "Removes the password of a client id.": "删除客户端 ID 的密码。",
  "Lists the users. Filters: username, _like_username.": "列出用户。过滤：username、_like_username。",
  "Returns one user.": "返回一个用户。",
  "Adds a user. Fields: username, password, or password_hash as exported by EMQ X 4.4; or a list of them.":
    "添加用户。字段：username、password 或 EMQ X 4.4 导出的 password_hash；也可以是列表。",
  "Changes the password of a user. Fields: password.": "修改用户密码。字段：password。",
  "Removes a user.": "删除用户。",
  "Lists the ACL rules that were added by command. Filters: clientid, username, topic, action, access, _like_clientid, _like_username.":
    "列出通过命令添加的访问规则。过滤：clientid、username、topic、action、access、_like_clientid、_like_username。",
  "Lists the ACL rules of client ids (clientid), of users (username) or of everybody ($all).":
    "列出客户端 ID（clientid）、用户（username）或所有人（$all）的访问规则。",
  "Lists the ACL rules of one client id or user.": "列出某客户端 ID 或用户的访问规则。",
  "Adds an ACL rule. Fields: clientid or username (neither means everybody), topic, action (pub, sub, pubsub), access (allow, deny), and to restrict it qos and retain; or a list of them.":
    "添加访问规则。字段：clientid 或 username（都没有表示所有人）、topic、action（pub、sub、pubsub）、access（allow、deny），可用 qos 和 retain 限定；也可以是列表。",
  "Removes an ACL rule of everybody.": "删除适用于所有人的访问规则。",
  "Removes an ACL rule of a client id or user.": "删除客户端 ID 或用户的访问规则。",
  "Clears the ACL caches on all nodes.": "清空所有节点的 ACL 缓存。",
  "Clears the ACL caches on one node.": "清空指定节点的 ACL 缓存。",
  "Lists the cached decisions about one client, on any node. Rules that hold for all topics need no cache.":
    "列出任一节点上某客户端的缓存判定。适用于所有主题的规则无需缓存。",
  "Clears the ACL cache of one client, on any node.": "清空任一节点上某客户端的 ACL 缓存。",
  "Explains whether a client may connect, publish, subscribe or receive, with the rule that decides. Query: action (connect, publish, subscribe, receive), clientid, username, ip_address, topic, qos, retain. A session of that client id gives what is missing. Without one, the result is `unknown` unless there is a username or anonymous=true.":
    "说明客户端能否连接、发布、订阅或接收，以及起决定作用的规则。参数：action（connect、publish、subscribe、receive）、clientid、username、ip_address、topic、qos、retain。缺少的参数取自该客户端的会话。没有会话时，除非给出 username 或 anonymous=true，结果为 `unknown`。",
  "Lists the applications that may use the HTTP API.": "列出可使用 HTTP API 的应用。",
  "Returns one application.": "返回一个应用。",
  "Changes an application. Fields: name, desc, status, expired, role, secret.":
    "修改应用。字段：name、desc、status、expired、role、secret。",
  "Removes an application.": "删除应用。",
  "Lists the users of the dashboard.": "列出 Dashboard 用户。",
  "Changes a user of the dashboard. Fields: tags, role.": "修改 Dashboard 用户。字段：tags、role。",
  "Removes a user of the dashboard.": "删除 Dashboard 用户。",
  "Changes the password of a user of the dashboard. Fields: old_pwd, new_pwd. An administrator of the platform needs no old_pwd for another user.":
    "修改 Dashboard 用户的密码。字段：old_pwd、new_pwd。平台管理员修改其他用户的密码时不需要 old_pwd。",
  "Lists the measured topics with their messages on all nodes: `messages.in`, `.out`, `.qos0.in` and so on, `.dropped`, each with `.count` and `.rate` (per second).":
    "列出被统计的主题在所有节点上的消息：`messages.in`、`.out`、`.qos0.in` 等及 `.dropped`，各有 `.count` 和 `.rate`（每秒）。",
  "Returns the messages of one measured topic.": "返回一个主题的消息统计。",
  "Measures a topic on all nodes. Fields: topic (without wildcards; at most 512).":
    "在所有节点上统计一个主题。字段：topic（不含通配符；最多 512 个）。",
  "Ends the measurement of all topics.": "停止统计所有主题。",
  "Ends the measurement of one topic.": "停止统计一个主题。",
  "Lists the subscriptions of all nodes that get their messages late, the slowest first. `emqx_mod_slow_subs` must be on.":
    "列出所有节点的慢订阅，最慢的在前。须启用 `emqx_mod_slow_subs`。",
  "Empties the list of slow subscriptions on all nodes.": "清空所有节点的慢订阅列表。",
  "Lists the modules of all running nodes; on the Unix socket those of this node.":
    "列出所有运行中节点的模块；经 Unix 套接字时只列本节点。",
  "Lists the modules of one node.": "列出指定节点的模块。",
  "Switches a module on all running nodes; on the Unix socket on this node. `change` is load, unload, or reload, which reads its files again.":
    "在所有运行中节点上切换模块；经 Unix 套接字时只针对本节点。`change` 为 load、unload 或 reload（重新读取文件）。",
  "Switches a module on one node.": "在指定节点上切换模块。",
  "Lists the plugins of all running nodes; on the Unix socket those of this node.":
    "列出所有运行中节点的插件；经 Unix 套接字时只列本节点。",
  "Lists the plugins of one node.": "列出指定节点的插件。",
  "Switches a plugin on all running nodes; on the Unix socket on this node. `change` is load, unload or reload. It counts at once; load and reload read the file of the plugin.":
    "在所有运行中节点上切换插件；经 Unix 套接字时只针对本节点。`change` 为 load、unload 或 reload。立即生效；load 和 reload 会读取插件的配置文件。",
  "Switches a plugin on one node.": "在指定节点上切换插件。",
  "Lists the settings of this node with their values, defaults and sources. Secrets are ******.":
    "列出本节点的配置及其值、默认值和来源。密钥显示为 ******。",
  "Lists the settings of one node.": "列出指定节点的配置。",
  "Reads the configuration files of one node, and lists the edits that are not in effect yet.":
    "读取指定节点的配置文件，列出尚未生效的修改。",
  "Returns that no usage data is sent.": "返回遥测状态：不发送使用数据。",
  "Refuses to send usage data. Fields: enabled.": "拒绝开启使用数据的发送。字段：enabled。",
  "Returns the usage data that EMQ X 4.4 would send. FlockMQ sends none.": "返回 EMQ X 4.4 会发送的使用数据。FlockMQ 不发送。",
  "Lists the alarms of all running nodes; on the Unix socket the active ones of this node.":
    "列出所有运行中节点的告警；经 Unix 套接字时只列本节点的当前告警。",
  "Lists the active alarms of all running nodes.": "列出所有运行中节点的当前告警。",
  "Lists the past alarms of all running nodes, the latest first.": "列出所有运行中节点的历史告警，最新的在前。",
  "Lists the alarms of one node, first the active ones.": "列出指定节点的告警，当前告警在前。",
  "Lists the active alarms of one node.": "列出指定节点的当前告警。",
  "Lists the past alarms of one node, the latest first.": "列出指定节点的历史告警，最新的在前。",
  "Deactivates an alarm. Fields: name, node (this one if it is missing).": "解除告警。字段：name、node（缺省为本节点）。",
  "Deletes the past alarms of all running nodes.": "删除所有运行中节点的历史告警。",
  "Deletes the past alarms of one node.": "删除指定节点的历史告警。",
  "Returns the levels and destinations of the log.": "返回日志级别和输出位置。",
  "Sets the primary level and the level of all destinations. Fields: level.": "设置主日志级别及所有输出的级别。字段：level。",
  "Sets the primary level. Fields: level.": "设置主日志级别。字段：level。",
  "Changes one destination. Fields: level or status (started, stopped).":
    "修改一个日志输出。字段：level 或 status (started、stopped)。",
  "Lists the traces of this node.": "列出本节点的追踪。",
  "Writes all packets of a client, an address or a topic to a file. Fields: type (clientid, topic, ip_address), name, file, level.":
    "把某客户端、地址或主题的所有报文写入文件。字段：type (clientid、topic、ip_address)、name、file、level。",
  "Stops a trace. Its file remains.": "停止追踪，保留文件。",
  "Lists the traces on all nodes, the latest start first.": "列出所有节点的追踪，最近开始的在前。",
  "Starts a trace on all nodes. Fields: name, type (clientid, topic, ip_address), a field of that name with the subject, start_at, end_at.":
    "在所有节点上开始追踪。字段：name、type（clientid、topic、ip_address）、与类型同名的对象字段、start_at、end_at。",
  "Deletes all traces and their files.": "删除所有追踪及其文件。",
  "Deletes a trace and its files.": "删除一个追踪及其文件。",
  "Stops a trace. Its files remain.": "停止追踪，保留文件。",
  "Returns size and time of the file on each node.": "返回各节点上文件的大小和时间。",
  "Returns a ZIP archive with the files of all nodes.": "返回包含所有节点文件的 ZIP。",
  "Returns a part of the file of one node. Query: node, position, bytes.":
    "返回指定节点上文件的一部分。参数：node、position、bytes。",
  "Returns the traced messages, with their steps on all nodes.": "返回被跟踪的消息及其在所有节点上的步骤。",
  "Starts a message trace. Fields: topic (a filter) or clientid (publisher or receiver), seconds (60, at most 600).":
    "从现在起跟踪消息。字段：topic（过滤器）或 clientid（发布者或接收者）、seconds（默认 60，最多 600）。",
  "Ends the message trace. Its messages can still be read.": "停止跟踪消息。已记录的仍可读取。",
  "Lists the members of the cluster, running and stopped, and the problems of all of them. With `?problems=false` no other node is asked.":
    "列出运行中和已停止的集群成员及其问题。带 `?problems=false` 时不询问其他节点。",
  "Counts the data that only one node has (`?node=`), and that it hands over or loses when it leaves.":
    "统计仅存在于某个节点（`?node=`）的数据，该节点离开时会移交或丢失这些数据。",
  "Joins the cluster of another node. Fields: node, dry_run.": "加入另一节点的集群。字段：node、dry_run。",
  "Deletes the sessions without a connection that match the filters of the list of clients. It only counts them unless the field dry_run is false.":
    "删除没有连接且符合客户端列表过滤条件的会话。除非字段 dry_run 为 false，否则只统计数量。",
  "Does the same on one node.": "同上，仅限一个节点。",
  "Returns how much a joining node has received so far.": "返回正在加入的节点目前已接收的数据量。",
  "Leaves the cluster.": "离开集群。",
  "Removes another member permanently. Fields: node.": "永久移除另一成员。字段：node。",
  "Lets a node without the secret of the cluster join once, within a day, from the address of its name. Fields: node.":
    "允许没有集群密钥的节点在一天之内从其名字的地址加入一次。字段：node。",
  "Merges the sides of a partition if autoheal is off.": "autoheal 关闭时合并网络分区。",
  "Returns the state of automatic discovery.": "返回自动发现的状态。",
  "Switches automatic discovery on or off. Fields: enabled.": "开启或关闭自动发现。字段：enabled。",
  "Examines the connection to one node (`?node=`) or to all members.": "诊断到指定节点（`?node=`）或所有成员的连接。",
  "Lists the connections of each running node to the other members, with their delays and the messages that wait.":
    "列出各运行节点到其他成员的连接，及其延迟和积压的消息。",
  "Lists the last 100 events of the cluster that this node has seen, the latest first.":
    "列出本节点看到的最近 100 个集群事件，最新的在前。",
  "Creates a rule. Fields: rawsql, actions, id, enabled, on_action_failed, description. With test=true it only runs rawsql on the columns in ctx, and shows what the actions would send.":
    "创建规则。字段：rawsql、actions、id、enabled、on_action_failed、description。带 test=true 时仅用 ctx 中的列运行 rawsql，并显示各动作将发送的内容。",
  "Lists the rules with their counters, the newest first.": "列出规则及其计数，最新的在前。",
  "Returns a rule with its counters.": "返回一条规则及其计数。",
  "Changes the given fields of a rule.": "修改规则的指定字段。",
  "Deletes a rule. Its buffers still send their records, and end when they are empty.":
    "删除规则。其缓冲区继续发送记录，清空后消失。",
  "Sets the counters of a rule to 0.": "将规则的计数清零。",
  "Waits up to 5 s for a message or event that fits FROM of rawsql, and returns it as ctx for a test.":
    "最多等待 5 秒，取得一条符合 rawsql 中 FROM 的消息或事件，作为测试的 ctx 返回。",
  "Lists the dead letters of all buffers of a rule.": "列出规则所有缓冲区的死信。",
  "With `at_least_once` a message is acknowledged when its copy is on disk, and a full queue refuses publishers. A line `queue.replayq_dir` makes `best_effort` the default.":
    "选择 `at_least_once` 时，副本写入磁盘后才确认消息，队列满时拒绝发布者。设置 `queue.replayq_dir` 后默认为 `best_effort`。",
  "With `at_least_once` a message is acknowledged when its event is on disk, and a full buffer refuses publishers. A line `web.hook.buffer_mode` makes `best_effort` the default.":
    "选择 `at_least_once` 时，事件写入磁盘后才确认消息，缓冲区满时拒绝发布者。设置 `web.hook.buffer_mode` 后默认为 `best_effort`。",
  "Sends the refused records of a rule again.": "重新发送规则被拒绝的记录。",
  "Deletes the refused records of a rule. It needs yes=true.": "删除规则被拒绝的记录。需要 yes=true。",
  "Creates a resource. Fields: type, config, id, description. With test=true this node only tries to connect.":
    "创建资源。字段：type、config、id、description。带 test=true 时仅由本节点尝试连接。",
  "Lists the resources. With status=nodes each has its status on each node.": "列出资源。带 status=nodes 时包含各节点上的状态。",
  "Returns a resource, and checks it on each node.": "返回一个资源，并在每个节点上检查它。",
  "Replaces config or description of a resource. Its rules go on, and keep their waiting records.":
    "替换资源的 config 或 description；其规则继续运行，等待中的记录不会丢失。",
  "Connects a resource again on all nodes.": "在所有节点上重新连接资源。",
  "Deletes a resource that no enabled rule uses. Waiting records need yes=true.":
    "删除未被已启用规则使用的资源。有等待中的记录时需要 yes=true。",
  "Checks a resource on this node.": "在本节点上检查资源。",
  "Lists the resources of a type.": "列出某一类型的资源。",
  "Lists the types of actions with their parameters.": "列出动作类型及其参数。",
  "Returns a type of action.": "返回一种动作类型。",
  "Lists the types of resources with their parameters.": "列出资源类型及其参数。",
  "Returns a type of resource.": "返回一种资源类型。",
  "Lists the functions of rules with their parameters.": "列出规则的函数及其参数。",
  "Lists the events that rules can select, with their columns.": "列出规则可选择的事件及其列。",
  "Rules skip the messages of the broker under `$SYS`, even if they name these topics.":
    "规则跳过 Broker 在 `$SYS` 下的消息，即使规则指定了这些主题。",
  "With `on` or `on, qos0` to `on, qos2`, an event that a rule uses is also published as JSON to `$events/NAME`. The names: client_connected, client_disconnected, session_subscribed, session_unsubscribed, message_delivered, message_acked, message_dropped.":
    "设为 `on` 或 `on, qos0` 至 `on, qos2` 时，规则使用的事件还会以 JSON 发布到 `$events/NAME`。名称：client_connected、client_disconnected、session_subscribed、session_unsubscribed、message_delivered、message_acked、message_dropped。",
  "Returns the lag of the continuous backup, and the times that it can restore.": "返回持续备份的滞后时间及其可恢复的时间段。",
  "Streams a whole backup of the running cluster, with its sessions, queues and streams. It is not encrypted.":
    "以流的形式返回运行中集群的完整备份，含会话、队列和消息流。备份未加密。",
  "Starts the sinks, sources, bridges and backups of a restored cluster.": "启动已恢复集群的数据目标、消息来源、桥接和备份。",
  "Writes users, ACL rules, bans, accounts, rules, resources, retained messages and the settings of the cluster to a file in data/backup. It lacks sessions, and the messages of queues, streams and buffers. ?retained=false leaves the retained messages out.":
    "把用户、访问规则、封禁、账号、规则、资源、保留消息和集群级配置写入 data/backup 中的文件。不含会话，也不含队列、消息流和缓冲区中的消息。带 ?retained=false 时不含保留消息。",
  "Lists the files of exports of all running nodes, the oldest first.": "列出所有运行中节点的导出文件，最早的在前。",
  "Returns the text of a file of this node. With ?raw=true the answer is the file itself.":
    "返回本节点某文件的内容。使用 ?raw=true 时，响应即文件本身。",
  "Deletes a file of this node.": "删除本节点的文件。",
  "Lists the ways in which strangers would get in if the node loaded this plugin now.":
    "列出节点此刻加载该插件后，未经授权者可借以接入的途径。",
  "Imports a file. Fields: filename, node, and restore_deleted for the tenants that this cluster has deleted. Without them the body is the export. The answer names what was skipped.":
    "导入文件。字段：filename、node，以及用于恢复本集群已删除租户的 restore_deleted。没有这些字段时请求体即导出内容。响应列出被跳过的条目。",
  "Returns how far the running export or import is.": "返回当前导出或导入的进度。",
  "Lists the latest changes by operators on all running nodes, the newest first.":
    "列出所有运行中节点上最近的操作记录，最新的在前。",
  "Longest time of a stop, in which clients and sessions move to the other nodes. A node with nothing to hand over stops at once. Keep it below the time after which the process is killed, such as the grace period of a pod.":
    "停止节点的最长时间，其间客户端和会话迁往其他节点。无需移交时节点立即停止。应小于进程被强制终止前的时间，如 Pod 的宽限期。",
  "Time at the beginning of a stop in which `/ready` answers 503 while the node still serves and admits clients. Choose the time that the load balancer needs to take a node out.":
    "停止开始后的一段时间：`/ready` 返回 503，但节点仍提供服务并接受客户端。请设为负载均衡器摘除节点所需的时间。",
  "Time for the clients of a stopping node to connect to another node before their wills are published. The stop does not wait for it. With `0s` the stopping node publishes them at once.":
    "节点停止时，其客户端连到其他节点的时限，超时则发布遗嘱。停止过程不等待这段时间。设为 `0s` 时由停止的节点立即发布。",
  "Lists the settings of all running nodes, and says whether they agree.": "列出所有运行中节点的配置，并说明是否一致。",
  "Changes values for the whole cluster, all or none. Fields: set, unset, remove, dry_run.":
    "修改整个集群的配置，全部生效或全部不生效。字段：set、unset、remove、dry_run。",
  "Lists the changes of the cluster's values, the newest first.": "列出集群级配置的变更，最新的在前。",
  "Takes back a change; without an id the latest one. Fields: id, dry_run.":
    "撤销一次变更；不指定 id 则撤销最近一次。字段：id、dry_run。",
  "Has all running nodes read their configuration files again. Fields: dry_run.":
    "让所有运行中的节点重新读取配置文件。字段：dry_run。",
  "Has one node read its configuration files again. Fields: dry_run.": "让一个节点重新读取配置文件。字段：dry_run。",
  "Tells a load balancer without a login whether the node takes clients: 200, or 503 if it is evacuated, is a donor, starts, stops or has no quorum.":
    "告知负载均衡器节点是否接受客户端，无需登录：200；疏散、迁出客户端、启动、停止期间或没有多数派时为 503。",
  "Returns the progress of this node if it is evacuated or is a donor.": "返回本节点疏散或迁出客户端的进度。",
  "Returns the progress of a node if it is evacuated or is a donor.": "返回一个节点疏散或迁出客户端的进度。",
  "Lists the evacuations and rebalances of the cluster.": "列出集群中的疏散和重平衡。",
  "Moves all clients and sessions of a node to others. Fields: wait_health_check, conn_evict_rate, wait_takeover, sess_evict_rate, redirect_to, migrate_to.":
    "将节点的全部客户端和会话迁往其他节点。字段：wait_health_check、conn_evict_rate、wait_takeover、sess_evict_rate、redirect_to、migrate_to。",
  "Ends the evacuation of a node, which then takes clients again.": "结束节点的疏散，使其重新接受客户端。",
  "Starts a rebalance that this node coordinates. Fields: wait_health_check, conn_evict_rate, wait_takeover, sess_evict_rate, nodes, abs_conn_threshold, rel_conn_threshold, abs_sess_threshold, rel_sess_threshold.":
    "开始由此节点协调的重平衡。字段：wait_health_check、conn_evict_rate、wait_takeover、sess_evict_rate、nodes、abs_conn_threshold、rel_conn_threshold、abs_sess_threshold、rel_sess_threshold。",
  "Ends the rebalance of which the node is the coordinator or a donor.": "结束以该节点为协调者或源节点的重平衡。",
  "Returns whether this node gives clients away, and how many it has.": "返回本节点是否正在迁出客户端，以及现有的数量。",
  "Lists the LwM2M devices of this node.": "列出本节点的 LwM2M 设备。",
  "Lists the LwM2M devices of a node.": "列出某个节点的 LwM2M 设备。",
  "Returns the last answer of an LwM2M device of this node to a command.": "返回本节点的 LwM2M 设备对某条命令的最近一次应答。",
  "Returns the last answer of an LwM2M device of a node to a command.": "返回某个节点的 LwM2M 设备对某条命令的最近一次应答。",
  "Bans a client id, user name, address, network or regular expression, and ends its sessions. Fields: as (clientid, username, peerhost, peerhost_net, clientid_re, username_re, certificate), who, until, by, reason.":
    "封禁客户端 ID、用户名、地址、网段或正则表达式，并结束其会话。字段：as（clientid、username、peerhost、peerhost_net、clientid_re、username_re、certificate）、who、until、by、reason。",
  "Stores a file on this node. Fields: file (its text), filename, and encoding (base64) for an archive. With ?raw=true&filename=NAME the body is the file itself.":
    "在本节点保存文件。字段：file（文件内容）、filename，归档文件还需 encoding（base64）。使用 ?raw=true&filename=NAME 时，请求体即文件本身。",
  "Lists the client ids that have a password. Filters: clientid, _like_clientid, group.":
    "列出设有密码的客户端 ID。筛选条件：clientid、_like_clientid、group。",
  "Changes the password of a client id. Fields: password, keep_old, is_superuser.":
    "修改客户端 ID 的密码。字段：password、keep_old、is_superuser。",
  "Lists the users. Filters: username, _like_username, group.": "列出用户。筛选条件：username、_like_username、group。",
  "Changes the password of a user. Fields: password, keep_old, is_superuser.":
    "修改用户的密码。字段：password、keep_old、is_superuser。",
  "Refuses a login by a back end, a token or a certificate that names neither a tenant nor the platform, and lets a plain claim or field with the name of `tenants.attribute` name the tenant. `auto` does so if `tenants.attribute` is set.":
    "拒绝既未指明租户也未指明平台的后端、令牌或证书登录，并允许与 `tenants.attribute` 同名的普通声明或字段指明租户。`auto` 在设置了 `tenants.attribute` 时如此。",
  "Maximum number of tenants with their own label in the metrics of a node. Each has eight series.":
    "在节点指标中拥有独立标签的租户数量上限。每个租户有八个序列。",
  "Syncs a retained message to this node's disk before its PUBACK, so that it survives a power cut of all nodes. Each acknowledgement then waits for the disk.":
    "在发送 PUBACK 之前将保留消息同步到本节点的磁盘，使其在所有节点断电后仍然保留。每次确认都会等待磁盘。",
  "Writes the users, ACL rules, bans, accounts and retained messages of one tenant to a file in data/backup.":
    "将一个租户的用户、ACL 规则、封禁、账户和保留消息写入 data/backup 中的文件。",
  "Imports only this tenant from a file of this node. The fields are those of data/import.":
    "仅从本节点的文件中导入该租户。字段与 data/import 相同。",
  "The client attribute that names the tenant of a client. It counts only if the client cannot choose its value.":
    "指明客户端所属租户的客户端属性。仅当客户端无法自行选择其值时才生效。",
  "A delayed message needs the right to its `$delayed/` topic too, and not only to its final topic.":
    "延迟消息除了最终主题的权限，还需要其 `$delayed/` 主题的权限。",
  "Withholds the will and the queued and retained messages of a banned client, and asks ACL back ends again when a will is due.":
    "不投递被封禁客户端的遗嘱、排队消息和保留消息，并在遗嘱到期时再次询问 ACL 后端。",
  "CSV file with bans that the node creates when it starts, unless they exist.":
    "包含封禁的 CSV 文件。节点启动时创建其中尚不存在的封禁。",
  "Effect of a back end that fails: `deny` refuses clients that no other back end lets in. With `ignore` the back end has no opinion, as in 4.4, and `allow_anonymous` may let everybody in, except on listeners with a named source.":
    "后端出错时的处理：`deny` 拒绝其他后端都未放行的客户端。`ignore` 与 4.4 相同，视为该后端不作决定，此时 `allow_anonymous` 可能放行所有人，但有命名数据源的监听器除外。",
  "The events of clients that `emqx_mod_presence` publishes under `$SYS`: `connected`, `disconnected`, `subscribed` and `unsubscribed`, or `none`.":
    "`emqx_mod_presence` 在 `$SYS` 下发布的客户端事件：`connected`、`disconnected`、`subscribed` 和 `unsubscribed`，或 `none`。",
  "With `extended`, messages about clients have `protocol` and no `connack`, and their `expiry_interval` is in milliseconds. Those of gateways are below `gateway/NAME/clients`, and the names below `stats` have slashes in place of dots.":
    "设为 `extended` 时，关于客户端的消息带有 `protocol` 而没有 `connack`，`expiry_interval` 以毫秒为单位。网关的消息位于 `gateway/NAME/clients` 之下，`stats` 之下的名称用斜杠代替点。",
  "Login of a user that needs no entry among the built-in users or in a back end. With `none` there is no such user.":
    "无需在内置用户或后端中登记的用户的登录名。设为 `none` 则没有这样的用户。",
  "Replaces `mountpoint` of the zone for this listener.": "对此监听器取代区域的 `mountpoint`。",
  "With `false` every client of this listener is accepted without authentication; bans and the ACL still apply. `quick_deny_anonymous` refuses clients without a user name, or with an empty one, before any other check.":
    "设为 `false` 时，此监听器不经认证即接受所有客户端；封禁和 ACL 仍然生效。`quick_deny_anonymous` 在其他检查之前拒绝没有用户名或用户名为空的客户端。",
  "File with applications, a line `id:secret` for each. They are created at each start, with these secrets. With `dashboard.api_v5` a secret has no colon, and `:ROLE` may follow it.":
    "应用文件，每个应用一行 `id:secret`。每次启动时都会用这些密钥创建它们。开启 `dashboard.api_v5` 时密钥不能含冒号，其后可以跟 `:ROLE`。",
  "With `off` the default application does not exist, even if it has a secret.": "设为 `off` 时默认应用不存在，即使它有密钥。",
  "Also serves `/api/v5` and `/status` on the dashboard's port, and lets applications log in there as API keys.":
    "在控制台端口上同时提供 `/api/v5` 和 `/status`，并允许应用作为 API 密钥在此登录。",
  "Lifetime of a token from `POST /api/v5/login`; at most 30 days.": "`POST /api/v5/login` 所发令牌的有效期，最长 30 天。",
  "Demands a login for the metrics for Prometheus, on all HTTP ports.": "在所有 HTTP 端口上，获取 Prometheus 指标都需要登录。",
  "Switches the plugin or module with this name on or off, such as `plugins.preset.emqx_mod_rewrite = on`. A line for that name in `plugins.loaded_file` or `modules.loaded_file` wins; a load or an unload writes such a line.":
    "开启或关闭此名称的插件或模块，例如 `plugins.preset.emqx_mod_rewrite = on`。`plugins.loaded_file` 或 `modules.loaded_file` 中该名称的行优先；加载或卸载会写入这样的行。",
  "Directory of the configuration files of the plugins. With `none` in `etc/emqx.conf`, that file has their settings too.":
    "插件配置文件所在的目录。在 `etc/emqx.conf` 中设为 `none` 时，插件的配置也写在该文件中。",
  "The dialect of a new rule whose request names none.": "请求未指定方言时，新规则使用的方言。",
  "Rules and resources as JSON in the form of an export, or the path of a file with that text. At each start and reload, the cluster takes over the definitions that were added, changed or removed here.":
    "导出格式的 JSON 规则和资源，或包含该文本的文件路径。每次启动和重载时，集群会采用此处新增、修改或删除的定义。",
  "Time after which the MQTT-SN gateway repeats an unacknowledged message. MQTT clients get it again only after a reconnect, but a full window raises `consumer_stalled` after this time. UDP needs repeats, so 0 and `infinity` mean the default.":
    "MQTT-SN 网关重发未确认消息前等待的时间。MQTT 客户端只在重连后才会再次收到，但窗口占满超过该时间会触发 `consumer_stalled`。UDP 需要重发，因此 0 和 `infinity` 表示默认值。",
  "Prefix of every topic of a client; `%c` stands for its client id, `%u` for its user name. It may also have the `${…}` placeholders of ACL rules, such as `${client_attrs.tenant}/`.":
    "客户端每个主题的前缀；`%c` 代表客户端 ID，`%u` 代表用户名。也可以使用 ACL 规则的 `${…}` 占位符，例如 `${client_attrs.tenant}/`。",
  "Topic filters, separated by commas, for which decisions of the access rules are never cached.":
    "以逗号分隔的主题过滤器，访问规则对这些主题的决定不会被缓存。",
  "Lets `%c` and `%u` stand for the client id and the user name, in the topics of access rules and in mountpoints. With `off` they are plain text, and only `${clientid}` and `${username}` are placeholders.":
    "在访问规则的主题和挂载点中，让 `%c` 和 `%u` 代表客户端 ID 和用户名。设为 `off` 时它们是普通文本，只有 `${clientid}` 和 `${username}` 是占位符。",
  "Lets a name with `/` fill a placeholder of a rule that allows, or one of a mountpoint. The client `a/b` then shares topics with the client `a`.":
    "允许含 `/` 的名称填入允许类规则的占位符或挂载点的占位符。这样客户端 `a/b` 会与客户端 `a` 共用主题。",
  "Attributes that each client gets before its authentication, as `NAME=EXPRESSION` with commas between them, such as `tenant=nth(1, tokens(username, '-')), device=cn`.":
    "每个客户端在认证前获得的属性，写作 `NAME=EXPRESSION`，以逗号分隔，例如 `tenant=nth(1, tokens(username, '-')), device=cn`。",
  "An expression that replaces the client id of an MQTT client, such as `concat([client_attrs.tenant, ':', clientid])`. The client keeps its own id if the result is empty.":
    "用于替换 MQTT 客户端 ID 的表达式，例如 `concat([client_attrs.tenant, ':', clientid])`。结果为空时，客户端保留自己的 ID。",
  "Returns the text of the ACL file that is in force.": "返回当前生效的 ACL 文件内容。",
  "Checks a text, and replaces the rules of the ACL file by it on all nodes. The files on disk stay as they are. Fields: text, dry_run.":
    "检查文本，并在所有节点上用它取代 ACL 文件的规则。磁盘上的文件保持不变。字段：text、dry_run。",
  "Discards the edited text, so that each node uses its file again.": "丢弃编辑过的文本，使每个节点恢复使用自己的文件。",
  "Returns the ACL rules of everybody, in their order.": "按顺序返回所有人的 ACL 规则。",
  "Replaces all ACL rules of everybody in one step. Fields: rules.": "一次性替换所有人的全部 ACL 规则。字段：rules。",
  "Removes all ACL rules of everybody.": "删除所有人的全部 ACL 规则。",
  "Returns the ACL rules of a client id (clientid) or user (username), in their order.":
    "按顺序返回某个客户端 ID（clientid）或用户（username）的 ACL 规则。",
  "Replaces all ACL rules of a client id or user in one step. Fields: rules.":
    "一次性替换某个客户端 ID 或用户的全部 ACL 规则。字段：rules。",
  "Removes all ACL rules of a client id or user.": "删除某个客户端 ID 或用户的全部 ACL 规则。",
  "Lists the types of named sources of authentication and ACL, with their settings.":
    "列出认证和 ACL 命名数据源的类型及其配置项。",
  "Lists the named sources of authentication and ACL in their order. Secrets are ******.":
    "按顺序列出认证和 ACL 的命名数据源。机密显示为 ******。",
  "Adds a source for auth or acl behind the others. Fields: name, settings.":
    "在其他数据源之后添加 auth 或 acl 数据源。字段：name、settings。",
  "Replaces the settings of a source. ****** keeps a secret, unless the server changes. Fields: settings.":
    "替换数据源的配置。****** 表示保留机密，除非更换了服务器。字段：settings。",
  "Moves a source. Fields: to, which is first, last, before:NAME or after:NAME.":
    "移动数据源。字段：to，取值为 first、last、before:NAME 或 after:NAME。",
  "Removes a source, also if the files have it.": "删除数据源，即使它写在文件中。",
  "Asks a saved or unsaved source about a client. Fields: name, settings, clientid, username, password, peerhost, topic, action, qos, retain.":
    "就某个客户端询问已保存或未保存的数据源。字段：name、settings、clientid、username、password、peerhost、topic、action、qos、retain。",
  "Lists the groups of built-in users, once for each kind of name that they have.": "列出内置用户的组，每种名称类型各列一次。",
  "Lists the running imports of users on this node, with the time left. Filter: the id in the query of the import.":
    "列出本节点正在进行的用户导入及剩余时间。过滤条件：导入请求查询参数中的 id。",
  "Cancels the imports of users on this node that have written nothing yet. Filter: id.":
    "取消本节点尚未写入任何内容的用户导入。过滤条件：id。",
  "Type of the source. Each type has its own further settings. While a source of authentication is on for a listener, `allow_anonymous` does not count there: a client that no source accepts is refused.":
    "数据源的类型。每种类型各有其他配置项。只要监听器有开启的认证数据源，`allow_anonymous` 在那里就不起作用：未被任何数据源接受的客户端会被拒绝。",
  "Type of the source. Each type has its own further settings.": "数据源的类型。每种类型各有其他配置项。",
  "`false`: the source is not asked.": "`false`：不询问此数据源。",
  "Sources with a lower number are asked first. All named sources come before the plugins.":
    "数值小的数据源先被询问。所有命名数据源都排在插件之前。",
  "A protocol (`mqtt`, `mqttsn`, `stomp`, `coap`, `lwm2m`) or one listener, such as `mqtt:tcp:external`. A listener with sources of its own asks no other named ones. Without a line the source is for all listeners.":
    "协议（`mqtt`、`mqttsn`、`stomp`、`coap`、`lwm2m`）或单个监听器，例如 `mqtt:tcp:external`。有专属数据源的监听器不会再询问其他命名数据源。未设置时，数据源用于所有监听器。",
  "The name by which a built-in user is found.": "查找内置用户所用的名称。",
  "Group of built-in users that this source knows. Without a line: the default group.":
    "此数据源使用的内置用户组。未设置时为默认组。",
  "Hash of new passwords, and of the hashes in an import: `argon2id`, or a form as in `password_hash`.":
    "新密码以及导入文件中哈希的算法：`argon2id`，或与 `password_hash` 相同的写法。",
  "CSV or JSON file with users that the node creates unless they exist.":
    "包含用户的 CSV 或 JSON 文件。节点会创建其中尚不存在的用户。",
  "Whether this file has passwords (`plain`), or hashes and salts (`hash`). With `auto` its columns tell.":
    "该文件包含密码（`plain`），还是哈希和盐（`hash`）。设为 `auto` 时根据列名判断。",
  "Maximum number of rules in one list of built-in ACL rules.": "一个内置 ACL 规则列表中的最大规则数。",
  "File with ACL rules. Their topics may have placeholders such as `${clientid}`.":
    "包含 ACL 规则的文件。主题中可以使用 `${clientid}` 等占位符。",
  "Rules in one line, for a source without a file.": "写成一行的规则，用于没有文件的数据源。",
  "URL of the web service. Its path and query may have placeholders such as `${username}`.":
    "Web 服务的 URL。路径和查询参数中可以使用 `${username}` 等占位符。",
  "`post` sends `body` as JSON, or as a form if the header `content-type` says so. `get` adds it to the query.":
    "`post` 以 JSON 发送 `body`，若请求头 `content-type` 要求则以表单发送。`get` 把它加到查询参数中。",
  'JSON object with the parameters of the request, such as `{"user":"${username}"}`.':
    '包含请求参数的 JSON 对象，例如 `{"user":"${username}"}`。',
  "JSON object with the headers of the request.": "包含请求头的 JSON 对象。",
  "Field of the CONNECT packet with the token.": "CONNECT 报文中携带令牌的字段。",
  "`true`: the secret is written in base64.": "`true`：密钥以 base64 编码书写。",
  "The public key itself, in PEM format with blanks in place of line ends.": "公钥本身，PEM 格式，用空格代替换行。",
  "URL of a key set (JWKS).": "密钥集（JWKS）的 URL。",
  "Time after which the node fetches the key set again.": "节点重新获取密钥集的间隔。",
  'JSON object with the claims that a token must have, such as `{"sub":"${clientid}"}`.':
    '令牌必须包含的声明，写作 JSON 对象，例如 `{"sub":"${clientid}"}`。',
  "Claim with the ACL of the client.": "包含客户端 ACL 的声明。",
  "Disconnects a client when its token expires.": "令牌过期时断开客户端。",
  "Name of the database. For Redis, its number.": "数据库的名称。对 Redis 是数据库编号。",
  "Account of the node in the database.": "节点在数据库中的账号。",
  "`true`: the connections to the database use TLS.": "`true`：与数据库的连接使用 TLS。",
  "Arrangement of the servers: `single`, `sentinel` or `cluster` for Redis; `single`, `rs` or `sharded` for MongoDB.":
    "服务器的部署模式：Redis 为 `single`、`sentinel` 或 `cluster`；MongoDB 为 `single`、`rs` 或 `sharded`。",
  "Form of the stored hashes: `plain`, `md5`, `sha`, `sha256`, `sha512` or `bcrypt`, with a salt as in `salt,sha256` or `sha256,salt`, or `pbkdf2,MAC,ROUNDS,BYTES`. A missing salt counts as empty.":
    "已存哈希的格式：`plain`、`md5`、`sha`、`sha256`、`sha512` 或 `bcrypt`，加盐写作 `salt,sha256` 或 `sha256,salt`，也可以是 `pbkdf2,MAC,ROUNDS,BYTES`。缺少的盐视为空。",
  "Query for the columns `password_hash`, and perhaps `salt` and `is_superuser`. The first row counts. Placeholders such as `${username}` become parameters.":
    "查询 `password_hash` 列，以及可选的 `salt` 和 `is_superuser` 列。以第一行为准。`${username}` 等占位符会成为参数。",
  "Query for the columns `permission`, `action`, `topic`, and perhaps `qos` and `retain`. The first row that fits decides. Placeholders such as `${username}` become parameters.":
    "查询 `permission`、`action`、`topic` 列，以及可选的 `qos` 和 `retain` 列。由第一条匹配的行决定。`${username}` 等占位符会成为参数。",
  "With `topology = sentinel`: the sentinels' name of the master.": "`topology = sentinel` 时，哨兵中主节点的名称。",
  "`HMGET KEY FIELD…` or `HGET KEY FIELD`, with the fields `password_hash`, and perhaps `salt` and `is_superuser`.":
    "`HMGET KEY FIELD…` 或 `HGET KEY FIELD`，字段为 `password_hash`，以及可选的 `salt` 和 `is_superuser`。",
  "`HGETALL KEY`, whose answer has topic filters, each with an action or with JSON. Such rules can only allow.":
    "`HGETALL KEY`，其结果是主题过滤器，每个对应一个操作或一段 JSON。这类规则只能允许。",
  "`true`: `server` is the name of a cluster, whose SRV records name the servers.":
    "`true`：`server` 是集群的名称，其 SRV 记录给出各服务器。",
  "Database with the node's account. Without a line: `admin`.": "节点账号所在的数据库。未设置时为 `admin`。",
  "`true`: secondary servers of a replica set are asked first.": "`true`：优先询问副本集的从节点。",
  "Collection with the documents.": "文档所在的集合。",
  "Hash function: clients name the method `SCRAM-SHA-256` or `SCRAM-SHA-512`.":
    "哈希函数：客户端使用 `SCRAM-SHA-256` 或 `SCRAM-SHA-512` 方法。",
  "Number of iterations for new passwords. A client computes them at each login.": "新密码的迭代次数。客户端每次登录都要计算。",
  "Entry at which the search for a client begins, such as `uid=${username},ou=device,dc=example`.":
    "搜索客户端的起始条目，例如 `uid=${username},ou=device,dc=example`。",
  "LDAP filter that selects one entry. It may have placeholders.": "选出一个条目的 LDAP 过滤器，可含占位符。",
  "Password of that bind, with placeholders. Without a line: `${password}`.":
    "该绑定的密码，可含占位符。未设置时为 `${password}`。",
  "Attribute that is `TRUE` for a superuser.": "超级用户的该属性为 `TRUE`。",
  "Attribute with the topic filters to which the client may publish.": "包含客户端可发布的主题过滤器的属性。",
  "Attribute with the topic filters to which the client may subscribe.": "包含客户端可订阅的主题过滤器的属性。",
  "Attribute with the topic filters for both actions.": "包含可发布且可订阅的主题过滤器的属性。",
  "Attribute with ACL rules in JSON. They count if none of these filters matches.":
    "包含 JSON 格式 ACL 规则的属性。上述过滤器都不匹配时生效。",
  "With `enable_crl_check`: fetches the list from the address in each verified client certificate, in place of `crlfile` and `crl_cache_urls`.":
    "与 `enable_crl_check` 同用：从已验证的客户端证书中的地址获取列表，代替 `crlfile` 和 `crl_cache_urls`。",
  "Maximum number of lists that the node keeps for `crl_from_certificates`.":
    "节点为 `crl_from_certificates` 保留的列表数量上限。",
  'JSON object that selects the documents of a client, such as `{"username":"${username}"}`.':
    '用于选出客户端文档的 JSON 对象，例如 `{"username":"${username}"}`。',
  "Field with the password hash.": "存放密码哈希的字段。",
  "Field with the salt.": "存放盐的字段。",
  "Field that is true for a superuser.": "对超级用户为真的字段。",
  "Maximum number of documents that count as rules.": "作为规则的文档的最大数量。",
  "Number of documents that are left out at the beginning.": "开头跳过的文档数。",
  "Most connections to the server.": "与服务器的最大连接数。",
  "Certificates of the authorities that may vouch for the server. Without any, those of the system count.":
    "可为服务器作保的证书颁发机构的证书。未设置时使用系统的证书。",
  "`false`: the certificate of the server is not checked, and anybody between the node and the server can pass for it.":
    "`false`：不校验服务器的证书，节点与服务器之间的任何人都可以冒充它。",
  "With `extended`, messages about clients have `protocol` and no `connack`, and their `expiry_interval` is in milliseconds. Messages of gateways are below `gateway/NAME/clients`, and the names below `stats` have slashes in place of dots.":
    "取 `extended` 时，关于客户端的消息带有 `protocol` 而没有 `connack`，其 `expiry_interval` 以毫秒为单位。网关的消息位于 `gateway/NAME/clients` 之下，`stats` 之下的名称用斜杠代替点号。",
  "Returns a token for a user of the dashboard. Fields: username, password.": "为控制台用户返回令牌。字段：username、password。",
  "Ends the token of the request on all nodes. Field: username.": "在所有节点上注销本请求的令牌。字段：username。",
  "Changes a user of the dashboard. Fields: description, role.": "修改控制台用户。字段：description、role。",
  "Removes a user of the dashboard, but not the default user or the caller.": "删除控制台用户，但不能删除默认用户或调用者。",
  "Changes a password, which ends the user's tokens. Fields: old_pwd, new_pwd.":
    "修改密码，该用户的令牌随之失效。字段：old_pwd、new_pwd。",
  "The same, with the method of version 5.0.": "同上，使用 5.0 版的方法。",
  "Lists the API keys.": "列出 API 密钥。",
  "Returns one API key.": "返回 API 密钥。",
  "Changes an API key. Without expired_at it does not expire.": "修改 API 密钥。没有 expired_at 时永不过期。",
  "Removes an API key.": "删除 API 密钥。",
  "Returns whether the node runs: 200 or 503, as text or with `format=json`. It is also at `/status`.":
    "返回节点是否在运行：200 或 503，格式为文本，或用 `format=json`。也可通过 `/status` 访问。",
  "Lists the members with version, load and connections.": "列出成员及其版本、负载和连接数。",
  "Returns one member.": "返回成员。",
  "Returns the name and the members of the cluster.": "返回集群的名称和成员。",
  "Removes a member from the cluster.": "从集群中移除成员。",
  "Lists the active alarms, or with `activated=false` the past ones.": "列出活动告警；`activated=false` 时列出历史告警。",
  "Deletes the past alarms.": "删除历史告警。",
  "Lists the listeners for MQTT, with their state on each node. Filter: type.":
    "列出 MQTT 监听器及其在各节点上的状态。过滤条件：type。",
  "Lists the gauges of each node, or with `aggregate=true` those of the cluster.":
    "列出各节点的统计值；`aggregate=true` 时列出集群的统计值。",
  "Lists the counters of each node, or with `aggregate=true` their sums.": "列出各节点的计数器；`aggregate=true` 时列出其总和。",
  "Returns the load of the cluster. Rates are per second, over the last 10 s.": "返回集群的负载。速率为最近 10 秒内的每秒值。",
  "Returns the load of one node.": "返回一个节点的负载。",
  "Sums up the enabled listeners of each type.": "按类型汇总已启用的监听器。",
  "Returns the number of sessions in the cluster, as text.": "以文本返回集群的会话数。",
  "Lists the load of the cluster in the last 7 days, or in the `latest` seconds.": "列出集群近 7 天或 `latest` 秒的负载。",
  "Lists the same for one node.": "列出单个节点的相同内容。",
  "Lists the subscriptions that get their messages late, the slowest first.": "列出慢订阅，最慢的在前。",
  "Empties that list on all nodes.": "在所有节点上清空该列表。",
  "Returns the metrics of this node as text, or as JSON for `Accept: application/json`. `mode` may be all_nodes_aggregated or all_nodes_unaggregated.":
    "以文本返回本节点的指标，`Accept: application/json` 时返回 JSON。`mode` 可为 all_nodes_aggregated 或 all_nodes_unaggregated。",
  "Returns the state and counters of authenticators and ACL sources in the same way.":
    "以相同方式返回认证器和 ACL 源的状态与计数器。",
  "Returns those of rules, actions and connectors.": "返回规则、动作和连接器的相应指标。",
  "Lists the clients. Filters: node, clientid and username (both may repeat), ip_address, conn_state, clean_start, proto_ver, like_clientid, like_username, and gte_ or lte_ with created_at or connected_at. `fields` selects fields.":
    "列出客户端。过滤条件：node、clientid 和 username（两者均可重复）、ip_address、conn_state、clean_start、proto_ver、like_clientid、like_username，以及带 gte_ 或 lte_ 的 created_at 或 connected_at。`fields` 用于选择字段。",
  "Returns a client.": "返回客户端。",
  "Disconnects a client and deletes its session.": "断开客户端并删除其会话。",
  "Does the same for a list of client ids. Unknown ones are no error.": "对一组客户端 ID 执行相同操作。未知的 ID 不算错误。",
  "Changes the keep-alive of a connected client. Field: interval.": "修改已连接客户端的保活时间。字段：interval。",
  "Lists the cached decisions about a client.": "列出关于某客户端的已缓存判定。",
  "Clears the ACL cache of a client.": "清除客户端的 ACL 缓存。",
  "Lists the subscriptions. Filters: node, clientid, topic, qos, share_group, match_topic.":
    "列出订阅。过滤条件：node、clientid、topic、qos、share_group、match_topic。",
  "Lists the subscriptions of a client.": "列出客户端的订阅。",
  "Subscribes a client. Fields: topic, qos, nl, rap, rh.": "为客户端添加订阅。字段：topic、qos、nl、rap、rh。",
  "Does the same for a list.": "对一个列表执行相同操作。",
  "Unsubscribes a client. Field: topic.": "为客户端取消订阅。字段：topic。",
  "Lists the topic filters and the nodes that have subscribers for them. Filters: topic, node.":
    "列出主题过滤器及有其订阅者的节点。过滤条件：topic、node。",
  "Publishes a message: 200, or 202 without a subscriber. Fields: topic, payload, payload_encoding (plain, base64), qos, retain, properties.":
    "发布消息：返回 200，没有订阅者时返回 202。字段：topic、payload、payload_encoding（plain、base64）、qos、retain、properties。",
  "Publishes the messages of a list, or none if one is invalid.": "发布列表中的消息；只要有一条无效，就都不发布。",
  "Lists the retained messages, without payloads. Filter: topic, which may have wildcards.":
    "列出保留消息，不含载荷。过滤条件：topic，可含通配符。",
  "Lists the delayed messages, without payloads.": "列出延迟消息，不含载荷。",
  "Deletes a delayed message.": "删除延迟消息。",
  "Lists the authenticators in their order.": "按顺序列出认证器。",
  "Adds an authenticator at the end.": "在末尾添加认证器。",
  "Puts all authenticators into a new order.": "重新排列所有认证器。",
  "Returns an authenticator.": "返回认证器。",
  "Replaces the settings of an authenticator.": "替换认证器的设置。",
  "Removes an authenticator, with its built-in users.": "删除认证器及其内置用户。",
  "Moves an authenticator: front, rear, before:ID or after:ID.": "移动认证器：front、rear、before:ID 或 after:ID。",
  "Returns the state and the counters of an authenticator.": "返回认证器的状态和计数器。",
  "Lists the authenticators of a listener.": "列出监听器的认证器。",
  "Adds an authenticator to a listener, which then asks only its own.": "为监听器添加认证器，此后该监听器只询问自己的认证器。",
  "Returns an authenticator of a listener.": "返回监听器的认证器。",
  "Replaces the settings of an authenticator of a listener.": "替换监听器的认证器的设置。",
  "Removes an authenticator of a listener.": "删除监听器的认证器。",
  "Moves an authenticator of a listener.": "移动监听器的认证器。",
  "Returns the state and the counters of an authenticator of a listener.": "返回监听器的认证器的状态和计数器。",
  "Lists the built-in users. Filters: like_user_id, is_superuser.": "列出内置用户。过滤条件：like_user_id、is_superuser。",
  "Adds a built-in user.": "添加内置用户。",
  "Returns a built-in user.": "返回内置用户。",
  "Changes a built-in user.": "修改内置用户。",
  "Removes a built-in user.": "删除内置用户。",
  "Imports users from a JSON list, or from an uploaded CSV or JSON file.": "从 JSON 列表或上传的 CSV、JSON 文件导入用户。",
  "Lists the users of a listener.": "列出监听器的用户。",
  "Adds a user of a listener.": "添加监听器的用户。",
  "Returns a user of a listener.": "返回监听器的用户。",
  "Changes a user of a listener.": "修改监听器的用户。",
  "Removes a user of a listener.": "删除监听器的用户。",
  "Imports users of a listener.": "导入监听器的用户。",
  "Lists the users of a gateway.": "列出网关的用户。",
  "Adds a user of a gateway.": "添加网关的用户。",
  "Returns a user of a gateway.": "返回网关的用户。",
  "Changes a user of a gateway.": "修改网关的用户。",
  "Removes a user of a gateway.": "删除网关的用户。",
  "Imports users of a gateway.": "导入网关的用户。",
  "Returns no_match, deny_action and the settings of the cache.": "返回 no_match、deny_action 和缓存的设置。",
  "Changes no_match, deny_action and the settings of the cache.": "修改 no_match、deny_action 和缓存的设置。",
  "Lists the ACL sources in their order.": "按顺序列出 ACL 源。",
  "Adds an ACL source in front of the others.": "在其他源之前添加 ACL 源。",
  "Puts all ACL sources into a new order.": "重新排列所有 ACL 源。",
  "Returns an ACL source. That of the type file has its rules as text.": "返回 ACL 源。file 类型的源以文本形式给出其规则。",
  "Replaces the settings or the rules of an ACL source.": "替换 ACL 源的设置或规则。",
  "Removes an ACL source, with the rules that the cluster has stored for it.": "删除 ACL 源及集群为其保存的规则。",
  "Moves an ACL source: front, rear, before:TYPE or after:TYPE.": "移动 ACL 源：front、rear、before:TYPE 或 after:TYPE。",
  "Returns the state and the counters of an ACL source.": "返回 ACL 源的状态和计数器。",
  "Lists the users with their ACL rules. Filter: like_username.": "列出用户及其 ACL 规则。过滤条件：like_username。",
  "Adds the ACL rules of users that have none.": "为尚无规则的用户添加 ACL 规则。",
  "Returns the ACL rules of a user.": "返回用户的 ACL 规则。",
  "Replaces the ACL rules of a user.": "替换用户的 ACL 规则。",
  "Removes the ACL rules of a user.": "删除用户的 ACL 规则。",
  "Lists the client ids with their ACL rules. Filter: like_clientid.": "列出客户端 ID 及其 ACL 规则。过滤条件：like_clientid。",
  "Adds the ACL rules of client ids that have none.": "为尚无规则的客户端 ID 添加 ACL 规则。",
  "Returns the ACL rules of a client id.": "返回客户端 ID 的 ACL 规则。",
  "Replaces the ACL rules of a client id.": "替换客户端 ID 的 ACL 规则。",
  "Removes the ACL rules of a client id.": "删除客户端 ID 的 ACL 规则。",
  "Returns the ACL rules of all clients.": "返回所有客户端的 ACL 规则。",
  "Replaces the ACL rules of all clients.": "替换所有客户端的 ACL 规则。",
  "Removes the ACL rules of all clients.": "删除所有客户端的 ACL 规则。",
  "Removes all ACL rules. The source must be disabled.": "删除所有 ACL 规则。该源必须已停用。",
  "Lists the bans. One filter of: clientid, username, peerhost, and like_ before these or peerhost_net.":
    "列出封禁。可用一个过滤条件：clientid、username、peerhost、在它们前面加 like_，或 peerhost_net。",
  "Bans a client id, user name, address, network or regular expression.": "封禁客户端 ID、用户名、地址、网段或正则表达式。",
  "Ends all bans.": "解除所有封禁。",
  "Ends a ban.": "解除一项封禁。",
  "Lists the connectors.": "列出连接器。",
  "Creates a connector.": "创建连接器。",
  "Returns a connector, and checks its server.": "返回连接器，并检查其服务器。",
  "Replaces a connector. A masked secret keeps its value.": "替换连接器。被掩码的机密保持原值。",
  "Deletes a connector that is not used.": "删除未被使用的连接器。",
  "Enables or disables a connector.": "启用或停用连接器。",
  "Connects a connector again.": "重新连接连接器。",
  "Tests a connector without storing it.": "测试连接器，但不保存。",
  "Lists the actions.": "列出动作。",
  "Creates an action.": "创建动作。",
  "Returns an action, and checks its server.": "返回动作，并检查其服务器。",
  "Replaces an action. A masked secret keeps its value.": "替换动作。被掩码的机密保持原值。",
  "Deletes an action that is not used.": "删除未被使用的动作。",
  "Enables or disables an action.": "启用或停用动作。",
  "Connects an action again.": "重新连接动作。",
  "Tests an action without storing it.": "测试动作，但不保存。",
  "Returns the counters of an action.": "返回动作的计数器。",
  "Lists the sources.": "列出数据源。",
  "Creates a source.": "创建数据源。",
  "Returns a source, and checks its server.": "返回数据源，并检查其服务器。",
  "Replaces a source. A masked secret keeps its value.": "替换数据源。被掩码的机密保持原值。",
  "Deletes a source that is not used.": "删除未被使用的数据源。",
  "Enables or disables a source.": "启用或停用数据源。",
  "Connects a source again.": "重新连接数据源。",
  "Tests a source without storing it.": "测试数据源，但不保存。",
  "Returns the counters of a source.": "返回数据源的计数器。",
  "Lists the actions and sources in the older form, each with its connector.": "以旧格式列出动作和数据源，各自附带其连接器。",
  "Creates a connector with its action or source.": "创建连接器及其动作或数据源。",
  "Returns a bridge.": "返回桥接。",
  "Replaces a bridge.": "替换桥接。",
  "Deletes a bridge that no rule uses.": "删除未被规则使用的桥接。",
  "Enables or disables a bridge.": "启用或停用桥接。",
  "Returns the counters of a bridge.": "返回桥接的计数器。",
  "Lists the rules, the oldest first. Filters: enable, from, like_id, like_from, like_description, match_from, action, source.":
    "列出规则，最早的在前。过滤条件：enable、from、like_id、like_from、like_description、match_from、action、source。",
  "Creates a rule.": "创建规则。",
  "Returns a rule.": "返回规则。",
  "Deletes a rule.": "删除规则。",
  "Returns the counters of a rule.": "返回规则的计数器。",
  "Runs sql on the event in context.": "对 context 中的事件运行 sql。",
  "Shows the settings that have an effect as HOCON, without secrets. `key` selects one section.":
    "以 HOCON 显示生效的设置，不含机密。`key` 用于选择一节。",
  "Serves `emqx ctl conf load`, only on the Unix socket.": "供 `emqx ctl conf load` 使用，仅限 Unix 套接字。",
  "Writes the data of the cluster to an archive in data/backup.": "将集群的数据写入 data/backup 中的归档。",
  "Imports an archive that a node has.": "导入某个节点上已有的归档。",
  "Lists the archives of all running nodes, the latest first.": "列出所有运行中节点的归档，最新的在前。",
  "Stores an archive on this node.": "在本节点保存归档。",
  "Returns an archive.": "返回归档。",
  "Deletes an archive.": "删除归档。",
  "Gateways that ask the named sources of authentication for `mqtt`, unless they have their own: `stomp`, `mqttsn`, `coap`, `lwm2m`. With `EMQX_COMPAT=5` these are the gateways that the configuration does not name.":
    "没有自己的认证源时使用 `mqtt` 命名认证源的网关：`stomp`、`mqttsn`、`coap`、`lwm2m`。使用 `EMQX_COMPAT=5` 时为配置中未提及的网关。",
  "Checks the access rules for each publish and subscribe.": "对每次发布和订阅检查访问规则。",
  "Prefix of every topic of a client; `%c` stands for its client id, `%u` for its user name. It may also have the `${…}` placeholders of ACL rules, such as `${client_attrs.tenant}/`. `none` is no prefix.":
    "客户端所有主题的前缀；`%c` 表示客户端 ID，`%u` 表示用户名。也可以使用 ACL 规则的 `${…}` 占位符，例如 `${client_attrs.tenant}/`。`none` 表示没有前缀。",
  "`true` accepts clients without a login, and `false` refuses them. Without this line `allow_anonymous` of the zone decides.":
    "`true` 接受未登录的客户端，`false` 拒绝它们。没有此行则由区域的 `allow_anonymous` 决定。",
  "Returns who gets in at each port of this node, and the weaknesses with their remedies.":
    "返回本节点各端口允许谁接入，以及存在的弱点和解决办法。",
  "Returns the security report of one node.": "返回一个节点的安全报告。",
  "Adds a password for a client id. Fields: clientid, password, or password_hash as exported by EMQ X 4.4, is_superuser, tenant, is_platform; or a list of them.":
    "为客户端 ID 添加密码。字段：clientid、password（或 EMQ X 4.4 导出的 password_hash）、is_superuser、tenant、is_platform；也可以是它们的列表。",
  "Adds a user. Fields: username, password, or password_hash as exported by EMQ X 4.4, is_superuser, tenant, is_platform; or a list of them.":
    "添加用户。字段：username、password（或 EMQ X 4.4 导出的 password_hash）、is_superuser、tenant、is_platform；也可以是它们的列表。",
  "Imports the users of a CSV or JSON file: all of them, or none. Fields: content or content_base64, filename, as, group, tenant, type, hash, overwrite, dry_run.":
    "导入 CSV 或 JSON 文件中的用户：全部导入或全不导入。字段：content 或 content_base64、filename、as、group、tenant、type、hash、overwrite、dry_run。",
  "Lists the tenants with their limits and usage.": "列出租户及其限额和用量。",
  "Adds a tenant. Fields: name, description, limits.": "添加租户。字段：name、description、limits。",
  "Returns a tenant.": "返回一个租户。",
  "Changes the given fields of a tenant: description, limits. A limit of null is removed.":
    "修改租户的给定字段：description、limits。值为 null 的限额会被移除。",
  "Disconnects and refuses the clients and accounts of a tenant. Its data stays.": "断开并拒绝租户的客户端和账号。其数据会保留。",
  "Ends the suspension of a tenant.": "恢复已暂停的租户。",
  "Deletes a tenant with all its data. With `dry_run=true` it only counts that data.":
    "删除租户及其全部数据。带 `dry_run=true` 时只统计这些数据。",
  "Adds an application and returns its secret. Fields: app_id, name, secret, desc, status, expired, role (viewer, operator, administrator), tenant.":
    "添加应用并返回其密钥。字段：app_id、name、secret、desc、status、expired、role（viewer、operator、administrator）、tenant。",
  "Adds a user of the dashboard. Fields: username, password, tags, role, tenant.":
    "添加控制台用户。字段：username、password、tags、role、tenant。",
  "Lists the usage of the tenants in the cluster. With format=csv and no page, the file has all of them.":
    "列出集群中各租户的用量。带 format=csv 且不分页时，文件包含全部租户。",
  "Returns the usage of a tenant, with its history of up to a day. With format=csv, returns the history as a file.":
    "返回租户的用量及最多一天的历史。带 format=csv 时以文件返回历史。",
  "Adds a user of the dashboard. Fields: username, password, description, role, tenant.":
    "添加控制台用户。字段：username、password、description、role、tenant。",
  "Adds an API key and returns its secret. Fields: name, desc, enable, expired_at, role, tenant.":
    "添加 API 密钥并返回其 secret。字段：name、desc、enable、expired_at、role、tenant。",
  "Returns whether the node takes clients: 200 or 503.": "返回节点是否接受客户端：200 或 503。",
  "Moves all clients and sessions of a node to others.": "将节点的所有客户端和会话迁移到其他节点。",
  "Ends the evacuation of a node.": "结束节点的疏散。",
  "Starts a rebalance that this node coordinates.": "启动由此节点协调的重平衡。",
  "Ends a rebalance.": "结束重平衡。",
  "Adds the listener with this `type` and `name` on all nodes.": "在所有节点上添加具有此 `type` 和 `name` 的监听器。",
  "Returns the settings of a listener such as `tcp:default`.": "返回监听器（如 `tcp:default`）的配置。",
  "Adds a listener on all nodes.": "在所有节点上添加监听器。",
  "Changes the keys that the body has, on all nodes. Certificates may be PEM texts.":
    "在所有节点上修改请求体中的配置项。证书可以是 PEM 文本。",
  "Removes a listener from all nodes.": "从所有节点移除监听器。",
  "Opens a listener on all nodes.": "在所有节点上打开监听器。",
  "Closes a listener on each node until that node restarts. Its clients stay connected.":
    "在各节点上关闭监听器，直到该节点重启。其客户端保持连接。",
  "Reloads the certificates of a listener, and reopens it.": "重新加载监听器的证书并重新打开它。",
  "Applies HOCON on all nodes. `mode` is `merge` or `replace`. `ignore_readonly=true` skips the keys that the caller cannot change.":
    "在所有节点上应用 HOCON。`mode` 为 `merge` 或 `replace`。`ignore_readonly=true` 会跳过调用者无法修改的配置项。",
  "Returns `mqtt` and the other settings that all zones inherit.": "返回 `mqtt` 及所有区域继承的其他配置。",
  "Replaces the sections that the body has. Their other keys get the defaults.": "替换请求体中的配置段，其余配置项取默认值。",
  "Returns the settings of retained messages.": "返回保留消息的配置。",
  "Replaces the settings of retained messages.": "替换保留消息的配置。",
  "Lists the subscriptions that each client gets.": "列出每个客户端自动获得的订阅。",
  "Replaces that list of subscriptions.": "替换该订阅列表。",
  "Lists the rules that rewrite topics.": "列出主题重写规则。",
  "Replaces that list of rules.": "替换该规则列表。",
  "Lists the declared queues with their jobs and workers.": "列出声明的队列及其任务和工作进程。",
  "Declares a queue. Fields: name, filter, ack_timeout, max_deliveries, retry_after, prefetch, max_jobs, max_bytes, allow_clean.":
    "声明一个队列。字段：name、filter、ack_timeout、max_deliveries、retry_after、prefetch、max_jobs、max_bytes、allow_clean。",
  "Returns a declared queue.": "返回一个声明的队列。",
  "Changes the given limits of a declared queue.": "修改声明的队列的指定限额。",
  "Deletes a declared queue. With jobs or dead letters it needs `yes=true`.": "删除声明的队列。有任务或死信时需要 `yes=true`。",
  "Lists the dead letters, the oldest first. `after` is the id of the last one of the previous page.":
    "列出死信，最旧的在前。`after` 是上一页最后一条的 id。",
  "Makes all dead letters jobs again, or that of `id`.": "将全部死信或 `id` 指定的死信重新变为任务。",
  "Deletes all dead letters, or that of `id`. It needs `yes=true`.": "删除全部死信或 `id` 指定的死信。需要 `yes=true`。",
  "Lists the streams with their sizes.": "列出消息流及其大小。",
  "Creates a stream. Fields: name, filter, max_age, max_bytes, overflow.":
    "创建消息流。字段：name、filter、max_age、max_bytes、overflow。",
  "Returns a stream.": "返回一个消息流。",
  "Changes the given limits of a stream. If that deletes messages, it needs `yes=true`.":
    "修改消息流的指定限额。若因此删除消息，则需要 `yes=true`。",
  "Deletes a stream. With messages it needs `yes=true`.": "删除消息流。有消息时需要 `yes=true`。",
  "Reads the messages of a filter. `from` and `until` are times such as `-2h` or `2027-01-31T12:00:00Z`, or positions. `order=newest` begins at the end. `step` takes a few of each so many microseconds.":
    "读取某个过滤器的消息。`from` 和 `until` 是 `-2h` 或 `2027-01-31T12:00:00Z` 这样的时间，或位置。`order=newest` 从末尾开始。`step` 表示每隔这么多微秒只取几条。",
  "Lists the schemas of payloads, without the texts of their files.": "列出载荷的 Schema，不含其文件内容。",
  "Creates a schema. Fields: name, type, files, message, topic.": "创建 Schema。字段：name、type、files、message、topic。",
  "Returns a schema with its files.": "返回一个 Schema 及其文件。",
  "Replaces the given fields of a schema.": "替换 Schema 的指定字段。",
  "Deletes a schema that no rule names.": "删除未被任何规则引用的 Schema。",
  "Returns the settings, tenants, users, ACL rules, bans, accounts, API keys, resources, rules, queues, streams and schemas of the cluster, without secrets.":
    "返回集群的配置、租户、用户、ACL 规则、黑名单、账号、API 密钥、资源、规则、队列、消息流和 Schema，不含机密。",
  "Checks a manifest, and makes the cluster match it. Fields: name, manifest, dry_run, prune, yes.":
    "检查清单，并使集群与之一致。字段：name、manifest、dry_run、prune、yes。",
  "Ends the ownership of a set. Its entries stay.": "结束一组文件的所有权，其条目保留。",
  "Returns the step of the manifest that this node applies.": "返回本节点正在应用的清单的当前步骤。",
  "Lists one level of the topics in all streams. `prefix` is their beginning, such as `plant/`.":
    "列出所有消息流中某一层级的主题。`prefix` 是主题的开头，例如 `plant/`。",
  "Returns a payload in Base64 as JSON, if its topic has a schema or is one of Sparkplug.":
    "若主题有 Schema 或属于 Sparkplug，则把 Base64 编码的消息内容以 JSON 返回。",
  "Lists the clients that the nodes have refused last, with the causes, the latest first.":
    "列出各节点最近拒绝的客户端及原因，最新的在前。",
  "Counts the sessions that this ban would end.": "统计此封禁将结束的会话数。",
};
