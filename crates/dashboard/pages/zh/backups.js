/** Chinese of whole backups: the continuous backup, the download, and the pause after a restore. */

export const backups = {
  "Continuous backup": "持续备份",
  "as of {time}": "截至 {time}",
  "There is no continuous backup. It copies all data to a directory or to S3, encrypted and within seconds. Set it up on a node:":
    "尚未设置持续备份。持续备份会在数秒内把全部数据加密复制到目录或 S3。请在任一节点上设置：",
  "For S3, name a resource of the type backend_s3 and a folder as the target:":
    "使用 S3 时，请把 backend_s3 类型的资源和一个文件夹设为目标：",
  "Keep the file backup.key away from the nodes and their backups. Nothing can be restored without it.":
    "请把 backup.key 文件保存在节点及其备份之外。没有它就无法恢复任何数据。",
  "paused after a restore": "恢复备份后已暂停",
  "no node yet": "暂无节点",
  "Written by": "写入节点",
  Lag: "滞后",
  "No time can be restored yet.": "尚无可恢复的时间点。",
  "gap of {length}": "中断 {length}",
  "can be restored": "可恢复",
  "It ends at a lost object:": "因以下对象丢失而终止：",
  Earliest: "最早",
  Latest: "最晚",
  "Folder of the cluster": "集群的文件夹",
  "Times that can be restored": "可恢复的时间段",
  "This command restores a time on a node without data. PLACE is the directory, or s3://BUCKET/FOLDER. The command uses the time zone of its node, and this page that of your browser.":
    "以下命令在没有数据的节点上恢复到某个时间点。PLACE 为目录或 s3://BUCKET/FOLDER。命令使用该节点的时区，本页使用浏览器的时区。",
  "End the pause?": "结束暂停？",
  "Sinks, sources and bridges connect to their servers, and waiting records are sent. The continuous backup starts in a folder of its own. Discovery starts when the restored node restarts.":
    "数据目标、消息来源和桥接将连接各自的服务器，等待中的记录将被发送。持续备份将写入独立的文件夹。自动发现在恢复的节点重启后生效。",
  "Do not resume in a rehearsal, or while the original cluster runs: both would use the same servers.":
    "演练时或原集群仍在运行时，请勿结束暂停，否则两个集群会使用相同的服务器。",
  "Resume the cluster": "结束暂停",
  "The pause has ended.": "暂停已结束。",
  "This cluster was restored from a backup. Its sinks, sources, bridges, discovery and continuous backup are paused.":
    "本集群由备份恢复而来，其数据目标、消息来源、桥接、自动发现和持续备份均已暂停。",
  "Whole backup": "完整备份",
  "Download a whole backup": "下载完整备份",
  "One file has the data of the running cluster, with its sessions, queues and streams. It lacks the directory etc of each node, and the sessions and buffers that are not replicated.":
    "一个文件包含运行中集群的数据，含会话、队列和消息流。不含各节点的 etc 目录，也不含未复制的会话和缓冲区。",
  "It is not encrypted.": "该文件未加密。",
  "This command restores it on a node without data:": "以下命令在没有数据的节点上恢复它：",
  "Uploading {name}…": "正在上传 {name}…",
  "Show the backups": "查看备份",
  "The continuous backup lags": "持续备份滞后",
  "It trails by more than 10 s. If the cluster is lost now, the later data is lost too.":
    "滞后已超过 10 秒。如果此时集群丢失，之后的数据也会丢失。",
  "Repair the target, or the quorum of the sessions. The alarm names the cause.":
    "请修复备份目标或会话的多数派。告警中列出了原因。",
  "The cluster is paused after a restore": "集群在恢复备份后处于暂停状态",
  "Sinks, sources, bridges, discovery and the continuous backup do not run.":
    "数据目标、消息来源、桥接、自动发现和持续备份均未运行。",
  "Resume the cluster, unless this is a rehearsal.": "如果不是演练，请结束暂停。",
  "Only a part of {name} is imported": "{name} 只导入了一部分",
};
